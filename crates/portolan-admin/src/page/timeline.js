// One timeline of a group's configurations, decisions and endpoint updates. The selected entry shows its difference.

import * as address from "./address.js";
import { rollbackStep } from "./commands.js";
import { asSent, changeList } from "./difference.js";
import { h } from "./dom.js";
import { fold } from "./fold.js";
import { entryTitle, historyPath, shortId, withShortIds } from "./history.js";
import { isDenial } from "./problems.js";
import { Document } from "./service.js";
import { lastAccepted, nackedChange } from "./status_cards.js";
import { ago, badge, capitalize, count, number, plainCancellation } from "./text.js";

/** @import { Entry, History } from "./history.js" */
/** @import { Group } from "./status_cards.js" */
/** @typedef {{ at: string, text: string }} Happening */

/** A configuration lists the events until the next one. If there are more than these, all but the newest are folded. */
const MAX_EVENTS = 2;

let changed = () => {};
const difference = new Document(() => changed());

/** @param {() => void} draw Called when a difference has loaded. */
export function followTimeline(draw) {
  changed = draw;
}

/**
 * @param {Group} group
 * @param {Record<string, string>} current The address. `newer` selects an entry, and `older` the one to compare it with.
 */
export function timeline(group, current) {
  const { history } = group;
  if (!history) return null;
  const { entries } = history;
  const denial = group.problems.find(isDenial);
  const urgent = denial ? null : (suspectOf(history) ?? entries[0]);
  const preselected = current.older ? entries[0] : urgent;
  const selected = entries.find(({ id }) => id === current.newer) ?? preselected;
  const updates = history.updates.map(({ at, text }) => ({ at, text: `changed ${text}` }));
  const events = [...(group.steering?.events ?? []), ...updates]
    .map(({ at, text }) => ({ at, text: capitalize(withShortIds(plainCancellation(text), history)) }))
    .sort((a, b) => Date.parse(b.at) - Date.parse(a.at));
  const rows = entries.map((entry) => {
    const later = events.filter(({ at }) => Date.parse(at) >= Date.parse(entry.since));
    return [
      entryRow(entry, statusOf(entry, history), entry === selected, current),
      eventRows(events.splice(0, later.length), entry.id),
      entry === selected && details(group, history, entry, current.older),
    ];
  });
  return h(
    "section",
    { "data-key": "timeline" },
    h("h2", "Changes", h("small", "newest first")),
    h(
      "div.timeline.panel",
      denial && deniedRow(denial.since, selected === null, current),
      rows,
      eventRows(events, "oldest"),
    ),
    history.uncounted_replicas.length > 0 &&
      h("p.empty", `The counts leave out the nodes of ${history.uncounted_replicas.join(", ")}.`),
  );
}

/**
 * The change because of which nodes NACK the newest configuration.
 * @param {History} history
 */
const suspectOf = (history) =>
  history.entries[0]?.nodes.nacking > 0 ? nackedChange(history) : undefined;

/**
 * @param {string} id Empty for a denied change.
 * @param {boolean} isSelected
 * @param {Record<string, string>} current
 */
const selector = (id, isSelected, current) => ({
  "data-key": id,
  href: address.link({ ...current, newer: id, older: "" }),
  "aria-current": isSelected && "true",
});

/**
 * @param {Entry} entry
 * @param {string[]} status
 * @param {boolean} isSelected
 * @param {Record<string, string>} current
 */
function entryRow(entry, [tone, text], isSelected, current) {
  const facts = [entry.label, ago(entry.since), nodeCounts(entry)].filter(Boolean);
  return h(
    `a.entry.${tone}`,
    selector(entry.id, isSelected, current),
    h("b", entryTitle(entry)),
    badge(tone, text),
    h(
      "p",
      h("code", { title: entry.id }, shortId(entry)),
      facts.map((fact) => [" · ", h("span", fact)]),
    ),
  );
}

/**
 * The tone and the text of an entry's badge.
 * @param {Entry} entry
 * @param {History} history
 */
function statusOf(entry, history) {
  if (entry.nodes.nacking > 0) return ["bad", "NACKed"];
  if (entry.on_canaries) return ["busy", "Rolling out"];
  if (entry.served) return entry.nodes.acked > 0 ? ["good", "Live"] : ["plain", "Published"];
  if (entry.denied && entry.nodes.assigned === 0) return ["warn", "Rolled back"];
  if (entry.overtaken || entry.nodes.assigned > 0) return ["warn", "Still on some nodes"];
  if (entry.model) return ["warn", "Held back"];
  if (entry === lastAccepted(history) && entry.reached === "all") return ["good", "Last accepted"];
  if (entry.was_nacked) return ["plain", "Was NACKed"];
  if (entry.reached === "none") return ["plain", "Never ACKed"];
  return ["plain", entry.reached === "some" ? "Reached some nodes" : "Earlier"];
}

/** @param {Entry} entry */
function nodeCounts({ nodes: { assigned, acked, nacking } }) {
  if (assigned === 0) return null;
  const nodes = count(assigned, "node");
  if (nacking > 0) return `NACKed by ${number(nacking)} of ${nodes}`;
  return acked === assigned ? `on ${nodes}` : `ACKed by ${number(acked)} of ${nodes}`;
}

/**
 * A denied change never becomes a configuration, so the history has no entry for it.
 * @param {string} since
 * @param {boolean} isSelected
 * @param {Record<string, string>} current
 */
function deniedRow(since, isSelected, current) {
  return [
    h(
      "a.entry.bad",
      selector("", isSelected, current),
      h("b", "Change in the source"),
      badge("bad", "Denied"),
      h("p", ago(since), " · not published"),
    ),
    isSelected &&
      h(
        "div.selection.blank",
        h("h3", "This change was not published"),
        h(
          "p.empty",
          "There is nothing to roll back. For its diff, see the history of your source.",
        ),
      ),
  ];
}

/**
 * @param {Happening[]} events
 * @param {string} key
 */
function eventRows(events, key) {
  if (events.length === 0) return null;
  /** @param {Happening} event */
  const row = ({ at, text }) => h("p.event", text, " · ", ago(at));
  const shown = events.length > MAX_EVENTS ? 1 : MAX_EVENTS;
  const rest = events.slice(shown);
  const path = `events ${key}`;
  const title = count(rest.length, "earlier event");
  return h(
    "div.events",
    { "data-key": path },
    events.slice(0, shown).map(row),
    rest.length > 0 && fold({ path, isOpen: false, title, content: () => rest.map(row) }),
  );
}

/**
 * @param {Group} group
 * @param {History} history
 * @param {Entry} to
 * @param {string} older
 */
function details({ name, steering }, history, to, older) {
  const { entries, steered } = history;
  const others = entries.filter((entry) => entry !== to);
  const chosen = others.find(({ id }) => id === older);
  // Several changes can wait behind a rollout or a rollback, and the nodes get them together.
  const served = to.model ? others.find((entry) => entry.served) : undefined;
  const from = chosen ?? served ?? entries.at(entries.indexOf(to) + 1);
  const isRelease = !chosen && served && steering?.rollback?.until === "released";
  const query = from && `from=${from.id}&to=${to.id}${isRelease ? asSent(steering) : ""}`;
  const path = query ? `${historyPath(name)}/diff?${query}` : null;
  if (path !== difference.path) difference.load(path);
  const options = others.map((entry) => h("option", { value: entry.id }, shortId(entry)));
  const menu = h(
    "select",
    { name: "older", "data-value": from?.id ?? "" },
    !from && h("option", { value: "" }, "nothing"),
    options,
  );
  const suspect = suspectOf(history);
  const hasNackedResource = suspect && entries.indexOf(to) <= entries.indexOf(suspect);
  const canRestore = steered && !to.model && !to.served && !hasNackedResource;
  return h(
    "div.selection",
    { "data-key": `selection ${to.id}` },
    h(
      "header",
      h("h3", isRelease ? "A release would send " : "Changes in ", h("code", shortId(to))),
      others.length > 0 && h("label", "Compared with ", menu),
    ),
    from ? changes() : h("p.empty", "No earlier configuration is stored."),
    to.omitted > 0 && h("p.empty", `Not stored: ${count(to.omitted, "resource")} with secrets.`),
    canRestore &&
      rollbackStep(
        "Return to this configuration. Endpoints and secrets are not rolled back:",
        shortId(to),
        name,
      ),
  );
}

function changes() {
  /** @type {import("./difference.js").Difference | null} */
  const data = /** @type {any} */ (difference.data);
  if (!data)
    return h("p.empty", difference.error ? "The difference cannot be loaded." : "Loading…");
  return [
    changeList(data),
    data.also_changed && h("p.empty", `Also changed: ${data.also_changed}.`),
  ];
}
