// Describes the configurations of a group.

import { capitalize, number } from "./text.js";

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
 * @property {boolean} was_nacked
 * @property {boolean} repeated
 * @property {string | null} replaced
 * @property {string | null} reached
 * @property {number} omitted
 * @property {{ added: number, changed: number, removed: number } | null} changes
 * @property {string[]} first_changes
 * @property {{ assigned: number, acked: number, nacking: number }} nodes
 */

/**
 * @typedef {object} History
 * @property {string} name
 * @property {boolean} steered
 * @property {Entry[]} entries Newest first.
 * @property {string | null} previous
 * @property {{ at: string, text: string }[]} updates
 * @property {string[]} uncounted_replicas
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
 * For example "Added cluster cart, changed route routes and 2 more".
 * @param {Entry} entry
 */
export function entryTitle({ changes, first_changes }) {
  if (!changes) return "No earlier configuration is stored";
  const more = changes.added + changes.changed + changes.removed - first_changes.length;
  const first = capitalize(first_changes.join(", ") || "no resource changed");
  return more > 0 ? `${first} and ${number(more)} more` : first;
}
