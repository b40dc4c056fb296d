// Decides when the page fetches and retries, and whether its data is live.
//
// One request waits for a change of the fleet. Its ETag also covers the groups and their steering, so no view polls, and
// its regular end proves that the control plane still answers.

import { documents } from "./documents.js";
import { closeDeadConnections, request } from "./request.js";

/** The service sends an answer after this time, even if nothing changed. An idle page sends no other request. */
const HOLD_SECONDS = 6;
/** Together with `PAUSE`, it is the time until the page shows that a server is frozen. */
const TIMEOUT = HOLD_SECONDS * 1000 + 2500;
/** The shortest time between the starts of two waiting requests, and between two retries. */
const PAUSE = 1000;
/** The pause after an error that a quick retry does not end. */
const LONG_PAUSE = HOLD_SECONDS * 1000;

let etag = null;
let confirmedAt = null;
/** The seconds between two reads of the fleet by the service. */
let readInterval = 0;
let failure = null;
/** Whether the page has followed the service without a gap since its last answer. */
let isFollowing = false;

/**
 * How current the page is. `state` is `live`, `connecting`, `paused`, `incomplete` if a document fails, or `away` if the
 * fleet does. The last two have an `error`. A live page can be `maxAge` seconds behind.
 */
export function freshness() {
  if (document.hidden) return { state: "paused" };
  if (failure) return { state: "away", error: failure, confirmedAt };
  if (!isFollowing || documents.areCatchingUp()) return { state: "connecting" };
  const error = documents.failure();
  return error ? { state: "incomplete", error } : { state: "live", maxAge: readInterval };
}

/**
 * Follows the service while the page is visible. Calls `previewed` with the most urgent nodes, and then `fleetChanged`
 * with each new fleet. `contentChanged` means that a document has changed, and `statusChanged` that only `freshness` may have.
 */
export function follow(listener) {
  documents.listen(listener);
  let stop = new AbortController();
  let isFirst = true;
  const restart = async () => {
    stop.abort();
    stop = new AbortController();
    const { signal } = stop;
    noteGap(null);
    listener.statusChanged();
    if (document.hidden) return;
    if (isFirst) {
      isFirst = false;
      await preview(listener, signal);
    }
    poll(listener, signal);
  };
  document.addEventListener("visibilitychange", restart);
  restart();
}

/** After a gap, the service can be another process, so all documents are fetched again. */
function noteGap(error) {
  failure = error;
  isFollowing = false;
  documents.suspend(error !== null);
}

async function preview(listener, signal) {
  // The next request reports an error.
  const options = { signal, timeout: TIMEOUT, isPreloaded: true };
  const answer = await request("api/v1/fleet?top", options).catch(() => null);
  if (answer) await listener.previewed(JSON.parse(answer.text));
}

async function poll(listener, signal) {
  while (!signal.aborted) {
    const earliest = delay(PAUSE);
    const { answer, error } = await nextAnswer(signal).then(
      (answer) => ({ answer }),
      (error) => ({ error }),
    );
    if (signal.aborted) return;
    if (error) {
      noteGap(error);
      listener.contentChanged();
      await (error.isDenial ? delay(LONG_PAUSE) : earliest);
      continue;
    }
    const hasChanged = answer.text !== null;
    const hadGap = !isFollowing;
    etag = answer.etag ?? etag;
    confirmedAt = Date.now();
    readInterval = answer.readInterval;
    failure = null;
    isFollowing = true;
    if (hasChanged || hadGap) documents.refresh();
    try {
      if (hasChanged) listener.fleetChanged(JSON.parse(answer.text));
      else listener.statusChanged();
    } catch (error) {
      // A view that fails must not end the updates.
      reportError(error);
    }
    await earliest;
  }
}

/** After a gap, the request does not wait, so that the page is live again immediately. */
async function nextAnswer(signal) {
  const options = { signal, timeout: TIMEOUT, etag };
  if (isFollowing) {
    try {
      return await request(`api/v1/fleet?wait=${HOLD_SECONDS}`, options);
    } catch (error) {
      const areTooManyWaiting = error.status === 503 && error.isFromService;
      if (!areTooManyWaiting) throw error;
      await delay(LONG_PAUSE);
    }
  }
  if (failure?.isTimeout) await closeDeadConnections("api/v1/fleet?top", options);
  return request("api/v1/fleet", options);
}

const delay = (milliseconds) => new Promise((resolve) => setTimeout(resolve, milliseconds));
