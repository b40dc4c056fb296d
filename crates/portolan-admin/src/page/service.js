// Requests to the admin service.

/** The service sends an answer at the latest after this time, even if nothing changed. */
const HOLD_SECONDS = 25;
const TIMEOUT = (HOLD_SECONDS + 10) * 1000;
const LONGEST_PAUSE = 8000;

/** A browser refuses to fetch a relative path if the address of the page contains a password. */
const absolute = (path) => new URL(path, location.origin + location.pathname);

/** Fetches JSON. The error of a failed request has a text for the reader, and the HTTP status if there was one. */
export async function get(path, signal) {
  const response = await fetch(absolute(path), { signal });
  const body = await response.json().catch(() => ({}));
  if (response.ok) return body;
  throw Object.assign(new Error(body.error ?? `HTTP status ${response.status}`), {
    status: response.status,
  });
}

/**
 * Follows the fleet while the page is visible. Calls `changed` with each new response, `confirmed` if the last one is
 * still valid, and `failed` if the service does not answer. `previewed` receives the most urgent nodes before.
 */
export function follow({ previewed, changed, confirmed, failed }) {
  let stop = new AbortController();
  const restart = () => {
    stop.abort();
    stop = new AbortController();
    if (!document.hidden) poll(stop.signal);
  };
  let etag = null;
  let isFirst = true;

  async function poll(stopped) {
    let pause = 500;
    while (!stopped.aborted) {
      const earliest = delay(1000);
      try {
        const signal = AbortSignal.any([stopped, AbortSignal.timeout(TIMEOUT)]);
        if (isFirst) {
          isFirst = false;
          // index.html has preloaded this answer.
          await previewed(await get("api/v1/fleet?top", signal));
        }
        // The ETag does not cover the server's time, so a body from the browser's cache would set the clock back.
        const response = await (etag
          ? fetch(absolute(`api/v1/fleet?wait=${HOLD_SECONDS}`), {
              headers: { "If-None-Match": etag },
              signal,
            })
          : fetch(absolute("api/v1/fleet"), { cache: "no-store", signal }));
        if (response.status === 304) {
          confirmed();
        } else if (response.ok) {
          const fleet = await response.json();
          etag = response.headers.get("ETag");
          changed(fleet);
        } else {
          throw new Error(`HTTP status ${response.status}`);
        }
        pause = 500;
        await earliest;
      } catch (error) {
        if (stopped.aborted) return;
        failed(error);
        await delay(pause);
        pause = Math.min(2 * pause, LONGEST_PAUSE);
      }
    }
  }

  document.addEventListener("visibilitychange", restart);
  restart();
}

const delay = (milliseconds) => new Promise((resolve) => setTimeout(resolve, milliseconds));

/** A JSON document of the service that is fetched again when `load` is called again. */
export class Document {
  path = null;
  data = null;
  error = null;
  #request = null;
  #isStale = false;

  /** `changed` is called after each answer. */
  constructor(changed) {
    this.changed = changed;
  }

  /** Fetches `path`. The previous data of the same path remains until the answer arrives. */
  async load(path) {
    if (path === this.path && this.#request) {
      this.#isStale = true;
      return;
    }
    this.#request?.abort();
    this.#request = null;
    if (path !== this.path) Object.assign(this, { path, data: null, error: null });
    if (!path) return;
    const request = new AbortController();
    this.#request = request;
    this.#isStale = false;
    const answer = await get(path, request.signal).then(
      (data) => ({ data, error: null }),
      (error) => ({ error }),
    );
    if (request !== this.#request || request.signal.aborted) return;
    this.#request = null;
    Object.assign(this, answer);
    this.changed();
    if (this.#isStale) this.load(path);
  }
}
