// A form that shows what the Envoys of a group do with a request, and the requests that a difference affects.

import { read } from "./documents.js";
import { h } from "./dom.js";
import { breakable } from "./text.js";

/** @typedef {{ label: string, code?: string, text: string }} Step */

/** @typedef {{ kind: string, summary: string, request: { curl: string } }} RequestChange */

/** @typedef {{ changes: RequestChange[], omitted: number, gaps: string[] }} Impact */

/** Earlier routes and changes that the page lists. */
const MAX_SKIPPED = 20;
const MAX_CHANGES = 20;

/** @type {string | null} The path of the submitted request. */
let question = null;
let group = "";

/**
 * Handles the form.
 * @param {HTMLElement} page
 * @param {() => void} changed draws the group again
 */
export function listenToExplain(page, changed) {
  page.addEventListener("submit", (event) => {
    if (!(event.target instanceof HTMLFormElement) || !event.target.matches("form.explain")) return;
    event.preventDefault();
    const fields = new FormData(event.target);
    const query = new URLSearchParams();
    for (const [name, text] of fields) {
      const lines = String(text).split("\n");
      for (const line of lines.filter((line) => line.trim())) query.append(name, line.trim());
    }
    question = `${path(group)}?${query}`;
    changed();
  });
}

/** @param {string} name */
const path = (name) => `api/v1/groups/${encodeURIComponent(name)}/explain`;

/**
 * The form for a group, and the current answer to its last request.
 * @param {string} name
 */
export function explainSection(name) {
  // The form is empty after a visit to another tab, so an earlier answer would have no question.
  if (name !== group || !document.querySelector("form.explain")) question = null;
  group = name;
  /** @type {(tag: string, name: string, label: string, more: object) => HTMLElement} */
  const field = (tag, name, label, more) =>
    h("label", label, h(tag, { name, spellcheck: "false", ...more }));
  const { data, error } = read(question);
  return h(
    "section",
    { "data-key": `explain ${name}` },
    h(
      "form.explain",
      field("input", "method", "Method", { placeholder: "GET" }),
      field("input", "url", "URL", { placeholder: "https://shop.example/cart", required: true }),
      field("textarea", "header", "Headers, one per line", { placeholder: "name: value", rows: 1 }),
      field("input", "connect_to", "Listener", { placeholder: ":::8443" }),
      h("button", "Explain"),
    ),
    error ? h("p.empty", error.message) : data && steps(data),
  );
}

/** @param {{ steps: Step[], caveat: string | null }} explanation */
function steps({ steps, caveat }) {
  /** @param {Step} step */
  const isSkipped = ({ code }) => code === "skipped" || code === "near_miss";
  const shown = new Set(steps.filter(isSkipped).slice(-MAX_SKIPPED));
  const rows = steps.filter((step) => !isSkipped(step) || shown.has(step));
  const hidden = steps.length - rows.length;
  return [
    caveat && h("p.caveat", `Note that ${caveat}.`),
    h(
      "dl.explained",
      rows.map(({ label, text }) => h("div", h("dt", label), h("dd", text))),
    ),
    hidden > 0 &&
      h("p.empty", `${hidden} more skipped routes in `, h("a", { href: question }, "JSON")),
  ];
}

/**
 * The field `requests` of a difference.
 * @param {Impact | undefined} impact
 */
export function changedRequests(impact) {
  if (!impact) return null;
  const rest = impact.omitted + Math.max(0, impact.changes.length - MAX_CHANGES);
  /** @param {RequestChange} change */
  const row = ({ kind, summary, request }) =>
    h("div", h("dt", kind.replaceAll("_", " ")), h("dd", summary, h("code", breakable(request.curl))));
  return [
    impact.changes.length === 0 && h("p.empty", "No affected request was found."),
    h("dl.explained", impact.changes.slice(0, MAX_CHANGES).map(row)),
    rest > 0 && h("p.empty", `${rest} more changes for requests, none of them worse.`),
    impact.gaps.map((gap) => h("p.empty", `Incomplete: ${gap}.`)),
  ];
}
