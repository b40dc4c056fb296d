// The difference between two configurations: the changed fields, and their effect on requests and connections.

import { placeholder, readCostly } from "./documents.js";
import { h } from "./dom.js";
import { changedRequests } from "./explain.js";
import { historyPath } from "./history.js";
import { breakable, count } from "./text.js";

/**
 * @typedef {object} Change
 * @property {string} change
 * @property {string} type
 * @property {string} name
 * @property {Record<string, unknown> | null} after
 * @property {{ path: string, before: unknown, after: unknown }[]} fields
 * @property {number} omitted_fields
 */

/** @typedef {{ listener: string | null, filter_chain: string | null }} Drain */

/** @typedef {{ changes: Change[], omitted: number, drains: Drain[], omitted_drains: number, also_changed: string | null, requests?: import("./explain.js").Impact }} Difference */

/** The number of listed resources, and of listed drains. */
const MAX_LISTED = 30;
/** A longer value is indented over several lines. */
const MAX_INLINE = 40;
/** The number of shown lines of an added resource. */
const MAX_ADDED_LINES = 200;

/** @param {Difference} data */
function changeList(data) {
  if (data.changes.length === 0) return h("p.empty", "No resource differs.");
  const more = data.changes.length + data.omitted - MAX_LISTED;
  return [
    h("ul.fields", data.changes.slice(0, MAX_LISTED).map(resource)),
    more > 0 && h("p.empty", count(more, "more resource")),
  ];
}

/** @param {Difference} data */
const effect = (data) =>
  data.changes.length > 0 && [
    h("h4", "Effect on a node that applies it"),
    changedRequests(data.requests),
    drains(data),
  ];

/** @param {Change} entry */
function resource({ change, type, name, after, fields, omitted_fields }) {
  const isOpaque = change === "changed" && fields.length === 0;
  return h(
    "li",
    h("header", `${change} ${type} `, h("b", name)),
    change === "added" && after && content(after),
    fields.map(({ path, before, after }) =>
      h("div", h("code", breakable(path)), side("del", before), side("ins", after)),
    ),
    isOpaque && h("p.empty", "Only its version, or redacted or unknown fields differ."),
    omitted_fields > 0 && h("p.empty", count(omitted_fields, "more field")),
  );
}

/** @param {Record<string, unknown>} added */
function content(added) {
  const lines = JSON.stringify({ ...added, "@type": undefined }, null, 2).split("\n");
  const more = lines.length - MAX_ADDED_LINES;
  return [
    h("ins", breakable(lines.slice(0, MAX_ADDED_LINES).join("\n"))),
    more > 0 && h("p.empty", count(more, "more line")),
  ];
}

/**
 * @param {string} tag
 * @param {unknown} value
 */
function side(tag, value) {
  if (value === null) return null;
  const inline = JSON.stringify(value);
  return h(tag, breakable(inline.length > MAX_INLINE ? JSON.stringify(value, null, 2) : inline));
}

/** @param {Difference} data */
function drains({ drains, omitted_drains }) {
  if (drains.length === 0) return h("p.drains", "No listener drains its connections.");
  const names = drains.slice(0, MAX_LISTED).map(({ listener, filter_chain }) => {
    if (filter_chain === null) return `listener ${listener}`;
    return `filter chain ${filter_chain}${listener === null ? "" : ` of listener ${listener}`}`;
  });
  const more = drains.length + omitted_drains - names.length;
  const end = more > 0 ? ` and ${more} more.` : ".";
  return h("p.drains", `Envoy drains the connections of ${names.join(", ")}${end}`);
}

/**
 * Shows the difference at a path.
 * @param {string} path
 * @param {boolean} [showsUpdates] Whether to name the endpoints and secrets that differ too.
 */
export function showDifference(path, showsUpdates = true) {
  const difference = readCostly(path);
  /** @type {Difference | null} */
  const data = difference.data;
  if (!data) return h("p.empty", placeholder("The difference", difference));
  return [
    changeList(data),
    effect(data),
    showsUpdates && data.also_changed && h("p.empty", `Also changed: ${data.also_changed}.`),
  ];
}

/**
 * Shows the difference between two publications. It has no effect, because the evaluation of requests ignores endpoints.
 * @param {string} group
 * @param {number} from
 * @param {number} to
 */
export function showUpdate(group, from, to) {
  const difference = readCostly(`api/v1/groups/${encodeURIComponent(group)}/diff?from=${from}&to=${to}`);
  if (!difference.data) return h("p.empty", placeholder("The difference", difference));
  return changeList(difference.data);
}

/**
 * @param {string} group
 * @param {string} from
 * @param {string} to
 */
export const differencePath = (group, from, to) => `${historyPath(group)}/diff?from=${from}&to=${to}`;

/**
 * The difference that the release of a rollback would send, which lacks the quarantined changes. The server ignores the value
 * of `as_sent`. It gives the difference another path when the quarantine grows or ends.
 * @param {{ name: string, served: string, model: string, quarantine: object[] }} steering
 */
export const releasePath = ({ name, served, model, quarantine }) =>
  `${differencePath(name, served, model)}&as_sent=${quarantine.length}`;
