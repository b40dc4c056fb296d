// Describes the configurations of a group.

import { capitalize, number } from "./text.js";

/** @typedef {{ added: number, changed: number, removed: number }} Counts */

/**
 * @typedef {object} Entry See `api/v1/groups/{name}/history`.
 * @property {string} id
 * @property {string | null} label
 * @property {string} since
 * @property {number | null} publication
 * @property {boolean} model
 * @property {boolean} served
 * @property {boolean} on_canaries
 * @property {boolean} overtaken
 * @property {boolean} denied
 * @property {boolean} was_nacked
 * @property {boolean} repeated
 * @property {string | null} replaced
 * @property {string | null} reached
 * @property {number} omitted
 * @property {Counts | null} changes
 * @property {{ id: string, changes: Counts, first_changes: string[] }} [base]
 * @property {string[]} first_changes
 * @property {{ assigned: number, acked: number, nacking: number }} nodes
 */

/**
 * @typedef {object} History
 * @property {string} name
 * @property {boolean} steered
 * @property {Entry[]} entries Newest first.
 * @property {string | null} previous
 * @property {Update[]} updates
 * @property {boolean} routine_updates
 * @property {string[]} uncounted_replicas
 * @property {Nack[]} [nacks] Newest first.
 */

/** @typedef {{ at: string, text: string, publication: number }} Update */

/**
 * @typedef {object} Nack
 * @property {string} type
 * @property {string[]} resources
 * @property {{ reason: string, nodes: string[], node_count: number }[]} reasons
 * @property {number} node_count
 * @property {string} since
 * @property {{ id: string, since: string } | null} changed_in
 * @property {{ id: string, since: string } | null} first_changed_in
 * @property {number} other_changes
 * @property {string | null} accepted
 */

/** @param {string} name */
export const historyPath = (name) => `api/v1/groups/${encodeURIComponent(name)}/history`;

/**
 * The CLI accepts the start of an ID too.
 * @param {{ id: string }} entry
 */
export const shortId = ({ id }) => id.slice(0, 8);

/**
 * Shortens the configuration IDs in a text from the server.
 * @param {string} text
 * @param {History | null} history
 */
export function withShortIds(text, history) {
  for (const entry of history?.entries ?? []) text = text.replaceAll(entry.id, shortId(entry));
  return text;
}

/**
 * The number of nodes that are assigned another configuration than the one that their group is served.
 * @param {History | null} history
 */
export const nodesOnOthers = (history) =>
  (history?.entries ?? []).reduce((sum, { served, nodes }) => sum + (served ? 0 : nodes.assigned), 0);

/**
 * The entry of the change that introduced a NACK.
 * @param {History | null} history
 * @param {Nack} nack
 */
export const nackedEntry = (history, { changed_in }) =>
  history?.entries.find(({ id, since }) => id === changed_in?.id && since === changed_in.since);

/**
 * The entry of an earlier rejected change, whose fault another one can have hidden.
 * @param {History | null} history
 * @param {Nack} nack
 */
export const firstNackedEntry = (history, nack) =>
  nackedEntry(history, { ...nack, changed_in: nack.first_changed_in });

/**
 * The last change of endpoints or secrets, if no configuration has followed it.
 * @param {History | null} history
 */
export function newestUpdate(history) {
  const entry = history?.entries[0];
  const update = history?.updates[0];
  return entry && update && Date.parse(update.at) > Date.parse(entry.since) ? update : undefined;
}

/**
 * For example "Added cluster cart, changed route routes and 2 more".
 * @param {Entry} entry
 */
export function entryTitle(entry) {
  const { changes, first_changes } = entry.base ?? entry;
  if (!changes) return "No earlier configuration is stored";
  const more = changes.added + changes.changed + changes.removed - first_changes.length;
  const first = capitalize(first_changes.join(", ") || "no resource changed");
  return more > 0 ? `${first} and ${number(more)} more` : first;
}
