// Numbers, durations and times for people.

import { h } from "./dom.js";

/** `1234` as "1,234". */
export const number = (value) => String(value).replace(/\B(?=(\d{3})+$)/g, ",");

/** "1 node", "2 nodes". */
export const count = (value, noun) => `${number(value)} ${noun}${value === 1 ? "" : "s"}`;

export const capitalize = (text) => text.charAt(0).toUpperCase() + text.slice(1);

/** The server records a cancelled rollout as a failed one. */
export const plainCancellation = (text) =>
  text.replace(/(rollout of \w+) failed (in step \d+): cancelled by /i, "$1 was cancelled $2 by ");

/** A status as a coloured word. group.css has the tones. */
export const badge = (tone, text) => h(`span.badge.${tone}`, text);

/** The number of places at which `breakable` lets a text wrap. Each one is an element. */
const MAX_BREAKS = 40;

/** Lets a long path wrap after a dot or a slash, instead of in the middle of a word. */
export function breakable(text) {
  const parts = text.split(/(?<=[\w\]][./])(?=[a-z])/i);
  const first = parts.slice(0, MAX_BREAKS).map((part) => [h("wbr"), part]);
  return [first, parts.slice(MAX_BREAKS).join("")];
}

/** A duration in its largest unit: "12 s", "4 min", "3 h", "9 d". */
export function duration(milliseconds) {
  const seconds = Math.max(0, Math.floor(milliseconds / 1000));
  if (seconds < 120) return `${seconds} s`;
  if (seconds < 120 * 60) return `${Math.floor(seconds / 60)} min`;
  if (seconds < 48 * 3600) return `${Math.floor(seconds / 3600)} h`;
  return `${number(Math.floor(seconds / 86400))} d`;
}

/** A name that loses its middle if there is no room for it. Names of a fleet often differ only at their end. */
export function shorten(name) {
  const [, start, end] = name.replace(/[\n\t]/g, " ").match(/^(.*?)(.{0,10})$/su);
  return h("span.shortened", h("span", start), h("span", end));
}

/** A version. Those that Portolan calculates are long, and their first digits are enough to compare them. */
export const version = (text) =>
  h("code", { title: text }, text.replace(/^([0-9a-f]{8})[0-9a-f]{24}/, "$1"));

/**
 * The time of the server. It runs on while the server answers, and stands still while it does not, because the page
 * knows nothing about that time.
 */
export const clock = {
  offset: 0,
  stoppedAt: null,
  now() {
    return this.stoppedAt ?? Date.now() + this.offset;
  },
  /** Takes over the time of the server. */
  set(iso) {
    this.offset = Date.parse(iso) - Date.now() || 0;
    this.stoppedAt = null;
  },
  stop() {
    this.stoppedAt ??= this.now();
  },
  resume() {
    this.stoppedAt = null;
  },
};

/** The time that has passed since `iso`. `updateTimes` keeps it current. */
export function since(iso) {
  const start = Date.parse(iso);
  if (Number.isNaN(start)) return null;
  return h("time", { datetime: iso, title: iso }, duration(clock.now() - start));
}

/** "4 min ago". */
export const ago = (iso) => iso && h("span.ago", since(iso), " ago");

/** The caveat of a control plane that started at `iso`. */
export const unknownNodes = (iso) => [
  "The control plane started ",
  ago(iso),
  ", and only knows the nodes that have connected since. A proxy that hangs or cannot reconnect is not listed.",
];

/** The time that remains until `iso`. `updateTimes` keeps it current. */
export const remaining = (iso) =>
  h("time.remaining", { datetime: iso, title: iso }, duration(Date.parse(iso) - clock.now()));

/** Updates all elements of `since` and `remaining` in the document. */
export function updateTimes() {
  const now = clock.now();
  for (const element of document.querySelectorAll("time")) {
    const age = now - Date.parse(element.dateTime);
    const text = duration(element.matches(".remaining") ? -age : age);
    if (element.textContent !== text) element.textContent = text;
  }
}
