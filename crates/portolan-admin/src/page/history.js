// The configurations of a group, the difference between two of them, and the commands for them.

import * as address from "./address.js";
import { action, commandLine } from "./commands.js";
import { h } from "./dom.js";
import { changedRequests } from "./explain.js";
import { Document } from "./service.js";
import { count, since } from "./text.js";

/**
 * @typedef {object} Entry See `api/v1/groups/{name}/history`.
 * @property {string} id
 * @property {string | null} label
 * @property {string} since
 * @property {boolean} model
 * @property {boolean} served
 * @property {boolean} on_canaries
 * @property {boolean} overtaken
 * @property {boolean} denied
 * @property {string | null} reached
 * @property {number} omitted
 */

/**
 * @typedef {object} Change
 * @property {string} change
 * @property {string} type
 * @property {string} name
 * @property {{ path: string, before: unknown, after: unknown }[]} fields
 * @property {number} omitted_fields
 */

/** @typedef {{ listener: string | null, filter_chain: string | null }} Drain */

/** @typedef {{ changes: Change[], omitted: number, drains: Drain[], omitted_drains: number, also_changed: string | null, requests?: import("./explain.js").Impact }} Difference */

/** @typedef {{ publication: number, at: string, text: string }} Update */

/** The history changes without a change of any node, for example during a rollback. */
const INTERVAL = 2000;
/** The number of listed resources, and of listed drains. */
const MAX_LISTED = 30;

let changed = () => {};
const history = new Document(() => changed());
const difference = new Document(() => changed());

/**
 * Keeps the history of the shown group up to date.
 * @param {() => void} draw
 */
export function followHistory(draw) {
  changed = draw;
  const load = () => {
    const { view, name } = address.read();
    if (document.hidden) return;
    history.load(view === "group" ? `api/v1/groups/${encodeURIComponent(name)}/history` : null);
  };
  for (const event of ["hashchange", "addresschange"]) addEventListener(event, load);
  setInterval(load, INTERVAL);
  load();
}

/** @param {Record<string, string>} current The address. */
export function historySection({ name, older, newer }) {
  /** @type {{ name: string, steered: boolean, entries: Entry[], previous: string | null, updates: Update[] } | null} */
  const group = /** @type {any} */ (history.data);
  if (group?.name !== name) return null;
  const { entries } = group;
  const previous = entries.find(({ id }) => id === group.previous);
  const rows = [
    ...entries.map((entry) => ({ at: entry.since, make: () => row(entry, from, to) })),
    ...group.updates.map((update) => ({ at: update.at, make: () => updateRow(update) })),
  ].sort((a, b) => Date.parse(b.at) - Date.parse(a.at));
  const from = entries.find(({ id }) => id === older) ?? previous;
  const to = entries.find(({ id }) => id === newer) ?? entries[0];
  const path = from ? `${history.path}/diff?from=${from.id}&to=${to.id}` : null;
  if (path !== difference.path) difference.load(path);
  const titles = ["From", "To", "Configuration", "Label", "State", "Age"];
  return h(
    "div.halves.history",
    { "data-key": "history" },
    h(
      "section",
      h("h3", "History", h("small", "a rollback restores no endpoints and secrets")),
      h(
        "table",
        h("thead", h("tr", ...titles.map((title) => h("th", title)))),
        h("tbody", ...rows.map(({ make }) => make())),
      ),
      from && commandLine("diff", {}, name, from.id, to.id),
      from && group.steered && action("rollback", { to: from.id }, name),
      entries.some((entry) => entry.on_canaries) &&
        ["cancel-rollout", "complete-rollout"].map((command) => action(command, {}, name)),
    ),
    from && h("section", h("h3", "Changed fields"), changes()),
  );
}

/**
 * @param {Entry} entry
 * @param {Entry | undefined} from
 * @param {Entry} to
 */
function row(entry, from, to) {
  const isPast = !entry.served && !entry.on_canaries;
  const states = [
    entry.model && "model",
    entry.served && "served",
    entry.on_canaries && "on canaries",
    entry.overtaken && "overtaken, still on some nodes",
    entry.denied && "rolled back",
    isPast && entry.reached === "none" && "never served",
    isPast && entry.reached === "some" && "reached only some nodes",
    entry.omitted > 0 && `${count(entry.omitted, "resource")} with secrets not stored`,
  ];
  /** @type {(side: string, chosen: Entry | undefined) => HTMLElement} */
  const choice = (side, chosen) =>
    h("input", {
      type: "radio",
      name: side,
      value: entry.id,
      "data-chosen": entry === chosen,
      "aria-label": `Compare ${entry.id} as the ${side} configuration`,
    });
  return h(
    "tr",
    { "data-key": entry.id, class: entry === from || entry === to ? "chosen" : null },
    h("td", choice("older", from)),
    h("td", choice("newer", to)),
    h("td", h("code", entry.id)),
    h("td", entry.label),
    h("td", states.filter(Boolean).join(", ")),
    h("td", since(entry.since)),
  );
}

/** @param {Update} update */
function updateRow({ publication, at, text }) {
  const subject = publication > 0 ? `Publication ${publication}` : "The source";
  return h(
    "tr.empty",
    { "data-key": `${at} ${text}` },
    h("td", { colspan: 2 }),
    h("td", { colspan: 3 }, `${subject} changed ${text}`),
    h("td", since(at)),
  );
}

function changes() {
  /** @type {Difference | null} */
  const data = /** @type {any} */ (difference.data);
  if (!data) return difference.error && h("p.empty", "The difference cannot be loaded.");
  return [changeList(data), data.also_changed && h("p.empty", `Also changed: ${data.also_changed}.`)];
}

/**
 * The changed fields of each resource, and the connections that the change drains.
 * @param {Difference} data
 */
export function changeList(data) {
  if (data.changes.length === 0) return h("p.empty", "No resource differs.");
  const drains = data.drains
    .slice(0, MAX_LISTED)
    .map(({ listener, filter_chain }) =>
      [
        filter_chain !== null && `filter chain ${filter_chain}`,
        listener !== null && `listener ${listener}`,
      ]
        .filter(Boolean)
        .join(" of "),
    );
  const moreDrains = data.drains.length + data.omitted_drains - drains.length;
  const more = data.changes.length + data.omitted - MAX_LISTED;
  return [
    h("ul.fields", data.changes.slice(0, MAX_LISTED).map(resource)),
    more > 0 && h("p.empty", count(more, "more resource")),
    changedRequests(data.requests),
    h(
      "p.drains",
      drains.length > 0
        ? `Envoy drains the connections of ${drains.join(", ")}`
        : "No listener drains its connections",
      moreDrains > 0 && ` and ${moreDrains} more`,
      ".",
    ),
  ];
}

/** @param {Change} entry */
function resource({ change, type, name, fields, omitted_fields }) {
  /** @type {(tag: string, value: unknown) => HTMLElement | false} */
  const side = (tag, value) => value !== null && h(tag, JSON.stringify(value));
  return h(
    "li",
    h("b", `${change} ${type} ${name}`),
    fields.map(({ path, before, after }) =>
      h("p", h("code", path), side("del", before), side("ins", after)),
    ),
    change === "changed" &&
      fields.length === 0 &&
      h("p.empty", "Only its version, or redacted or unknown fields differ."),
    omitted_fields > 0 && h("p.empty", count(omitted_fields, "more field")),
  );
}
