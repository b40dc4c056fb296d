// One timeline of a group's configurations, decisions and endpoint updates. The selected entry shows its difference.

import * as address from "./address.js";
import { noTokenHint, rollbackStep } from "./commands.js";
import { differencePath, showDifference, showUpdate } from "./difference.js";
import { h } from "./dom.js";
import { fold } from "./fold.js";
import { entryTitle, firstNackedEntry, nackedEntry, newestUpdate, shortId, withShortIds } from "./history.js";
import { failsRequests, isDenial } from "./problems.js";
import { ago, badge, capitalize, count, number, plainCancellation } from "./text.js";

/** @import { Entry, History, Update } from "./history.js" */
/** @import { Group } from "./status_cards.js" */
/** @typedef {{ at: string, text: unknown }} Happening */

/** A configuration lists the events until the next one. If there are more than these, all but the newest are folded. */
const MAX_EVENTS = 2;

/**
 * @param {Group} group
 * @param {Record<string, string>} current The address. `newer` and `at` select an entry, and `older` the one to compare it with.
 *   `update` selects a change of endpoints or secrets instead.
 */
export function timeline(group, current) {
  const { history } = group;
  if (!history) return null;
  const { entries } = history;
  const denial = group.problems.find(isDenial);
  const urgent = denial ? null : (suspectOf(group) ?? (hasLostCause(group, history) ? undefined : entries[0]));
  const preselected = current.older ? entries[0] : urgent;
  const named = entries.filter(({ id }) => id === current.newer);
  const update = selectedUpdate(group, history, current);
  const selected = update ? undefined : (named.find(({ since }) => since === current.at) ?? named[0] ?? preselected);
  const decisions = (group.steering?.events ?? []).map(({ at, text }) => ({
    at,
    text: capitalize(withShortIds(plainCancellation(text), history)),
  }));
  const updates = history.updates.map((each) => ({
    at: each.at,
    text: updateLink(group, each, `Changed ${each.text}`, each === update),
  }));
  const events = [...decisions, ...updates].sort((a, b) => Date.parse(b.at) - Date.parse(a.at));
  const accepted = history.nacks?.map((nack) => nack.accepted) ?? [];
  const rows = entries.map((entry, position) => {
    const below = entries[position + 1];
    const followsGap = below && entry.replaced && entry.replaced !== below.id;
    const later = events.filter(({ at }) => Date.parse(at) >= Date.parse(entry.since));
    return [
      entryRow(entry, statusOf(entry, accepted), entry === selected, current),
      eventRows(events.splice(0, later.length), entry.since),
      entry === selected && details(group, history, entry, current.older),
      followsGap && h("div.events", h("p.event", "Changes between these entries are not stored")),
    ];
  });
  return h(
    "section",
    { "data-key": "timeline" },
    h("h2", "Changes", h("small", "newest first")),
    h(
      "div.timeline.panel",
      denial && deniedRow(denial.since, selected === null, current),
      update && updateDetails(group, update),
      rows,
      eventRows(events, "oldest"),
    ),
    history.uncounted_replicas.length > 0 &&
      h("p.empty", `The counts leave out the nodes of ${history.uncounted_replicas.join(", ")}.`),
  );
}

/**
 * The newest change because of which nodes NACK the newest configuration.
 * @param {Group} group
 */
function suspectOf({ history }) {
  if (!history?.entries[0].nodes.nacking) return undefined;
  return history.nacks?.map((nack) => nackedEntry(history, nack)).find(Boolean);
}

/**
 * Whether a cluster has lost its endpoints since the newest configuration, in a publication that is no longer stored. An open
 * difference would look like the cause.
 * @param {Group} group
 * @param {History} history
 */
function hasLostCause({ problems, publications, steering }, { entries: [newest] }) {
  if (steering?.rollout || steering?.rollback) return false;
  /** @param {Group["problems"][number]} problem */
  const isLost = ({ publication, since }) =>
    (publication === undefined || !publications.includes(publication)) &&
    publication !== newest.publication &&
    Date.parse(since) > Date.parse(newest.since);
  return problems.some((problem) => failsRequests(problem) && problem.replica === null && isLost(problem));
}

/**
 * The update in the address. Without a selection, the last change is open, unless it is routine or the cards are about a
 * configuration.
 * @param {Group} group
 * @param {History} history
 * @param {Record<string, string>} current
 */
function selectedUpdate(group, history, current) {
  if (current.update) return history.updates.find(({ publication }) => String(publication) === current.update);
  const isSteering = group.steering?.rollout || group.steering?.rollback;
  if (current.newer || current.older || isSteering || suspectOf(group) || group.problems.some(isDenial))
    return undefined;
  if (hasLostCause(group, history)) return undefined;
  const newest = newestUpdate(history);
  return newest && !history.routine_updates && publicationBefore(group, newest) ? newest : undefined;
}

/**
 * `undefined` unless both publications are stored.
 * @param {Group} group
 * @param {Update} update
 */
function publicationBefore({ publications }, { publication }) {
  const position = publications.indexOf(publication);
  return position < 0 ? undefined : publications[position + 1];
}

/**
 * A link that opens the difference of an update, or only the text if that is no longer stored.
 * @param {Group} group
 * @param {Update} update
 * @param {string} text
 */
export function updateLink(group, update, text, isSelected = false) {
  if (!publicationBefore(group, update)) return text;
  const href = address.link({ view: "group", name: group.name, update: String(update.publication) });
  return h("a", { href, "aria-current": isSelected && "true" }, text);
}

/**
 * A link that opens the difference of an entry.
 * @param {Group} group
 * @param {Entry} entry
 * @param {string} text
 */
export const entryLink = ({ name }, { id, since }, text) =>
  h("a", { href: address.link({ view: "group", name, newer: id, at: since }) }, text);

/**
 * @param {Group} group
 * @param {Update} update
 */
function updateDetails(group, update) {
  const before = publicationBefore(group, update);
  return h(
    "div.selection",
    { "data-key": `update ${update.publication}` },
    h("header", h("h3", `Changes in publication ${update.publication}`), h("span.empty", ago(update.at))),
    before
      ? showUpdate(group.name, before, update.publication)
      : h("p.empty", "The publication before it is no longer stored."),
    h("p.step", "To undo this change, revert it in the source. A rollback does not restore endpoints or secrets."),
  );
}

/**
 * A configuration can have several entries, which differ in their times.
 * @param {{ id: string, since: string }} entry Both are empty for a denied change.
 * @param {boolean} isSelected
 * @param {Record<string, string>} current
 */
const selector = ({ id, since }, isSelected, current) => ({
  "data-key": `${id} ${since}`,
  href: address.link({ ...current, newer: id, at: since, older: "", update: "" }),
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
    selector(entry, isSelected, current),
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
 * @param {(string | null)[]} accepted The IDs of the configurations before the present NACKs.
 */
function statusOf(entry, accepted) {
  if (entry.nodes.nacking > 0) return ["bad", "NACKed"];
  if (entry.on_canaries) return ["busy", "Rolling out"];
  if (entry.served) return entry.nodes.acked > 0 ? ["good", "Live"] : ["plain", "Published"];
  if (entry.denied && entry.nodes.assigned === 0) return ["warn", "Rolled back"];
  if (entry.overtaken || entry.nodes.assigned > 0) return ["warn", "Still on some nodes"];
  if (entry.model) return ["warn", "Held back"];
  if (accepted.includes(entry.id) && !entry.repeated && entry.reached === "all") return ["good", "Last accepted"];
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
      selector({ id: "", since: "" }, isSelected, current),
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
function details(group, history, to, older) {
  const others = history.entries.filter(({ id, repeated }) => id !== to.id && !repeated);
  const chosen = others.find(({ id }) => id === older);
  // A change that has only uncovered an earlier fault does not have that fault in its own difference.
  const nack = history.nacks?.find((each) => each.first_changed_in && nackedEntry(history, each) === to);
  const beforeNack = nack && (nack.accepted ?? firstNackedEntry(history, nack)?.replaced);
  const base = beforeNack ?? to.base?.id;
  const from = chosen ?? others.find(({ id }) => id === (base ?? to.replaced));
  // A configuration is stored with the endpoints and secrets of its newest entry, which an earlier change did not have.
  const hasReturned = from && history.entries.indexOf(from) < history.entries.indexOf(to);
  const showsUpdates = !to.repeated && !hasReturned;
  const options = others.map((entry) => h("option", { value: entry.id }, shortId(entry)));
  const menu = h(
    "select",
    { name: "older", "data-value": from?.id ?? "" },
    !from && h("option", { value: "" }, "nothing"),
    options,
  );
  return h(
    "div.selection",
    { "data-key": `selection ${to.id}` },
    h(
      "header",
      h("h3", "Changes in ", h("code", shortId(to))),
      others.length > 0 && h("label", "Compared with ", menu),
    ),
    from &&
      from.id === base &&
      h("p.empty", "The nodes ran ", h("code", shortId(from)), " before, so this includes the changes in between."),
    from
      ? showDifference(differencePath(group.name, from.id, to.id), showsUpdates)
      : h("p.empty", "The configuration before it is not stored."),
    to.omitted > 0 && h("p.empty", `Not stored: ${count(to.omitted, "resource")} with secrets.`),
    rollbackAdvice(group, history, to),
  );
}

/**
 * How to return to a configuration, or how to leave the live one.
 * @param {Group} group
 * @param {History} history
 * @param {Entry} selected
 */
function rollbackAdvice(group, { entries, steered }, { id, repeated }) {
  // Only the newest entry of a configuration has its roles.
  const position = entries.findIndex((entry) => entry.id === id);
  const entry = entries[position];
  if (entry.served) {
    if (repeated) return h("p.step", "This configuration is served again, see its newer entry above.");
    if (position === entries.length - 1) return null;
    const advice = steered
      ? "To roll back, select an earlier entry. It shows the command."
      : "To undo this change, revert it in the source.";
    return [h("p.step", advice), noTokenHint()];
  }
  const suspect = suspectOf(group);
  const hasNackedResource = suspect && position <= entries.indexOf(suspect);
  if (!steered || entry.model || hasNackedResource) return null;
  const wasNacked = entry.was_nacked || entry.nodes.nacking > 0;
  const risk = wasNacked
    ? "Nodes have NACKed this configuration, and will probably do so again."
    : entry.denied && "This configuration was rolled back before.";
  const purpose = `Return to ${risk ? "it anyway" : "this configuration"}. Endpoints and secrets are not rolled back:`;
  return [risk && h("p.step", h("strong.nacking", risk)), rollbackStep(purpose, shortId(entry), group.name)];
}
