// The JSON documents that the page shows besides the fleet.
//
// A view calls `read` while it is drawn, and keeps nothing. The page fetches a document when a view first reads it, and
// again after each change that `service.js` reports. It forgets a document that no view reads, so a view that the reader
// returns to cannot show old data.

import { request } from "./request.js";

/** @import { RequestError } from "./request.js" */

/**
 * @typedef {object} Document Both fields are `null` until the first response.
 * @property {any} data
 * @property {RequestError | null} error
 */

/** The service waits up to 30 s for another replica. */
const TIMEOUT = 35_000;
const RETRY_PAUSE = 2000;
/** In a fleet that keeps changing, a costly document rests for this multiple of its response time. */
const COSTLY_REST = 30;

const NOTHING = { data: null, error: null };

/** @type {Map<string, Entry>} */
const entries = new Map();
let isConnected = false;
let isAway = false;
let listener = { contentChanged() {}, statusChanged() {} };

class Entry {
  /** @type {any} */
  data = null;
  /** @type {RequestError | null} */
  error = null;
  /** Whether the last attempt has failed, so that `data` may be old. An error such as 404 is a valid response. */
  hasFailed = false;
  /** Whether it has had no response since an outage. */
  isCatchingUp = !isConnected;
  isRead = true;
  #isOutdated = true;
  #text = "";
  /** @type {AbortController | null} Exists during a request and the pause after it. */
  #attempt = null;

  /**
   * @param {string} path
   * @param {number} rest
   */
  constructor(path, rest) {
    this.path = path;
    this.rest = rest;
  }

  outdate() {
    this.#isOutdated = true;
    this.load();
  }

  stop() {
    this.#attempt?.abort();
    this.#attempt = null;
    this.#isOutdated = true;
    this.isCatchingUp = true;
  }

  async load() {
    if (!isConnected || !this.#isOutdated || this.#attempt) return;
    const attempt = new AbortController();
    this.#attempt = attempt;
    this.#isOutdated = false;
    const start = performance.now();
    const result = await request(this.path, { signal: attempt.signal, timeout: TIMEOUT }).then(
      ({ text }) => ({ text: text ?? "", error: null }),
      (/** @type {RequestError} */ error) => ({ text: "", error }),
    );
    if (attempt.signal.aborted) return;
    const hasNewContent = this.#take(result);
    const resume = () => {
      if (attempt.signal.aborted) return;
      this.#attempt = null;
      this.load();
    };
    setTimeout(resume, this.hasFailed ? RETRY_PAUSE : this.rest * (performance.now() - start));
    if (hasNewContent) listener.contentChanged();
    else listener.statusChanged();
  }

  /**
   * Returns whether a view would look different.
   * @param {{ text: string, error: RequestError | null }} result
   */
  #take({ text, error }) {
    const hasOtherError = error?.message !== this.error?.message;
    this.error = error;
    this.isCatchingUp = false;
    this.hasFailed = error !== null && !isFinal(error);
    this.#isOutdated ||= this.hasFailed;
    if (this.hasFailed || text === this.#text) return hasOtherError;
    this.#text = text;
    this.data = error ? null : JSON.parse(text);
    return true;
  }
}

/**
 * Whether only a change in the control plane can end an error.
 * @param {RequestError} error
 */
const isFinal = ({ status }) => [400, 404, 409, 414, 431, 501].includes(status);

/**
 * The document at a path. Call it only within `drawWithDocuments`.
 * @param {string | null} path
 * @returns {Document}
 */
export const read = (path) => use(path, 0);

/**
 * Like `read`, for a document that takes the server long to compute and rarely changes, such as a difference.
 * @param {string | null} path
 * @returns {Document}
 */
export const readCostly = (path) => use(path, COSTLY_REST);

/**
 * @param {string | null} path
 * @param {number} rest
 */
function use(path, rest) {
  if (path === null) return NOTHING;
  const entry = entries.get(path) ?? new Entry(path, rest);
  entries.set(path, entry);
  entry.isRead = true;
  return entry;
}

/** @param {Document} document */
export const isLoading = ({ data, error }) => data === null && error === null;

/**
 * The text in place of a document without data.
 * @param {string} subject
 * @param {Document} document
 */
export function placeholder(subject, { error }) {
  if (error) return `${subject} cannot be loaded: ${error.message}`;
  return isAway ? `${subject}: unavailable until the page is live again.` : "Loading…";
}

/**
 * Draws the whole page. Then fetches the documents that it has read, and forgets the others.
 * @param {() => void} draw
 */
export function drawWithDocuments(draw) {
  for (const entry of entries.values()) entry.isRead = false;
  draw();
  for (const [path, entry] of entries) {
    if (entry.isRead) {
      entry.load();
    } else {
      entry.stop();
      entries.delete(path);
    }
  }
}

/** The part that only `service.js` uses. */
export const documents = {
  /** @param {typeof listener} newListener */
  listen(newListener) {
    listener = newListener;
  },
  /** Fetches all documents again. */
  refresh() {
    isConnected = true;
    isAway = false;
    for (const entry of entries.values()) entry.outdate();
  },
  /**
   * Sends no request until the next `refresh`.
   * @param {boolean} isOutage
   */
  suspend(isOutage) {
    isAway = isOutage;
    isConnected = false;
    for (const entry of entries.values()) entry.stop();
  },
  areCatchingUp: () => [...entries.values()].some((entry) => entry.isCatchingUp),
  failure: () => [...entries.values()].find((entry) => entry.hasFailed)?.error ?? null,
};
