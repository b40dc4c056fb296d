// One request to the admin service.

/** The number of HTTP/1.1 connections that a browser keeps to one server. */
const POOL_SIZE = 6;

/** A request that has failed. Its message is for the reader. */
export class RequestError extends Error {
  /** Whether the request has timed out, as it does on a connection that the network has dropped without a reset. */
  isTimeout = false;

  /**
   * @param {string} message
   * @param {number} status 0 if there was no response.
   * @param {boolean} isFromService Whether the service has sent the message. A proxy in front of it has its own errors.
   */
  constructor(message, status, isFromService) {
    super(message);
    this.status = status;
    this.isFromService = isFromService;
  }

  /** Whether the token or the client is not accepted. */
  get isDenial() {
    return this.status === 401 || this.status === 403;
  }
}

/**
 * @typedef {object} Options
 * @property {AbortSignal} signal
 * @property {number} timeout The longest silence in milliseconds. A large response can take longer in total.
 * @property {string | null} [etag]
 * @property {boolean} [isPreloaded] The browser uses a preloaded response only for a request without headers.
 */

/**
 * Returns `text: null` if the `etag` is still valid. `readInterval` is in seconds, and 0 except for the fleet. Throws a
 * `RequestError`.
 * @param {string} path
 * @param {Options} options
 */
export async function request(path, options) {
  const { response, text } = await exchange(path, options);
  const { status } = response;
  const etag = response.headers.get("ETag");
  const readInterval = Number(response.headers.get("Portolan-Read-Interval"));
  if (status === 304) return { etag, readInterval, text: null };
  // A proxy can answer with the status 200 and its own sign-in page.
  const isJson = response.headers.get("Content-Type")?.startsWith("application/json");
  if (response.ok && isJson) return { etag, readInterval, text };
  const message = errorIn(text);
  throw new RequestError(message ?? `HTTP status ${status}`, status, message !== null);
}

/**
 * Closes the browser's idle connections that no longer work. Otherwise each of them would cost one retry its whole timeout.
 * One request occupies each connection, and the first response aborts the others.
 * @param {string} path Should have a small response.
 * @param {Options} options
 */
export async function closeDeadConnections(path, { signal, timeout }) {
  const answered = new AbortController();
  const options = { signal: AbortSignal.any([signal, answered.signal]), timeout };
  const probes = Array.from({ length: POOL_SIZE }, () => exchange(path, options));
  // The next request reports an error.
  await Promise.any(probes).catch(() => null);
  answered.abort();
}

/**
 * @param {string} path
 * @param {Options} options
 */
async function exchange(path, { signal, timeout, etag, isPreloaded }) {
  const silence = new AbortController();
  let timer = setTimeout(() => silence.abort(), timeout);
  const restartingTimer = new TransformStream({
    transform(chunk, output) {
      clearTimeout(timer);
      timer = setTimeout(() => silence.abort(), timeout);
      output.enqueue(chunk);
    },
  });
  /** @type {RequestInit} */
  const init = { signal: AbortSignal.any([signal, silence.signal]) };
  if (!isPreloaded) {
    // The ETag does not cover the server's time, so a body from the browser's cache would set the clock back.
    init.cache = "no-store";
    // With this header, a wrong token opens no password dialog, behind which the request would wait.
    init.headers = { "X-Requested-With": "fetch", ...(etag && { "If-None-Match": etag }) };
  }
  try {
    // A browser refuses to fetch a relative path if the address of the page contains a password.
    const response = await fetch(new URL(path, location.origin + location.pathname), init);
    const text = await new Response(response.body?.pipeThrough(restartingTimer)).text();
    return { response, text };
  } catch {
    const error = new RequestError("no response", 0, false);
    error.isTimeout = silence.signal.aborted;
    throw error;
  } finally {
    clearTimeout(timer);
  }
}

/**
 * @param {string} body
 * @returns {string | null}
 */
function errorIn(body) {
  try {
    const { error } = JSON.parse(body);
    return typeof error === "string" ? error : null;
  } catch {
    return null;
  }
}
