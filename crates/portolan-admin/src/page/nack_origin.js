// Traces the NACK of a group's nodes to its resources, and to the change that has introduced them.

import { differencePath } from "./difference.js";
import { read, readCostly } from "./documents.js";

/** @import { Difference } from "./difference.js" */
/** @import { Entry, History } from "./history.js" */

/** @typedef {{ type: string, name: string }} Resource */

/** @typedef {{ type: string, nack: { message: string, resources: string[] } | null }} TypeStatus */

/**
 * @typedef {object} NackOrigin
 * @property {string[]} types The NACKed types.
 * @property {Resource[][]} suspects For each NACK, the resources of which at least one is invalid.
 * @property {Entry | undefined} accepted The configuration to which a rollback ends the NACK.
 * @property {Entry | undefined} change The last change of a NACKed resource. Later configurations inherit the NACK.
 */

/**
 * Only the details of a node name the NACKed resources, so the first NACKing node stands for all.
 * @param {{ id: string, state: string }[]} nodes
 * @param {History | null} history
 * @returns {NackOrigin}
 */
export function traceNack(nodes, history) {
  const sample = nodes.find(({ state }) => state === "nacking");
  /** @type {{ streams: { types: TypeStatus[] }[] } | null} */
  const node = read(sample ? `api/v1/nodes/${encodeURIComponent(sample.id)}` : null).data;
  const nacked = (node?.streams ?? []).flatMap(({ types }) => types).filter(({ nack }) => nack);
  const suspects = nacked.map(suspectsOf).filter((resources) => resources.length > 0);
  const accepted = history ? lastAccepted(history, suspects) : undefined;
  const change = history ? nackedChange(history, suspects, accepted) : undefined;
  return { types: nacked.map(({ type }) => type), suspects, accepted, change };
}

/**
 * Envoy ACKs the same bytes of a secret or an extension configuration the second time, and does not load them.
 * @param {string} type
 */
export const canResend = (type) => type !== "secret" && type !== "extension_config";

/** @param {TypeStatus} status */
function suspectsOf({ type, nack }) {
  if (!nack) return [];
  // A new node NACKs its whole first response, but the message usually names the invalid resources.
  const words = new Set(nack.message.split(/: |\\n|[\s,'"]/));
  const named = nack.resources.filter((name) => words.has(name));
  return (named.length > 0 ? named : nack.resources).map((name) => ({ type, name }));
}

/**
 * The server's default target of a rollback, if it differs in a NACKed resource. A new node can reject a resource that all
 * others accepted long ago.
 * @param {History} history
 * @param {Resource[][]} suspects
 */
function lastAccepted({ name, entries, previous }, suspects) {
  // NACKs of endpoints and secrets do not count here.
  if (!entries[0]?.nodes.nacking) return undefined;
  const candidate = entries.find(({ id, was_nacked }) => id === previous && !was_nacked);
  if (!candidate) return undefined;
  /** @type {Difference | null} */
  const undone = readCostly(differencePath(name, candidate.id, entries[0].id)).data;
  const differing = new Set(undone?.changes.map(({ type, name }) => `${type} ${name}`));
  const helps = suspects.some((resources) =>
    resources.every(({ type, name }) => differing.has(`${type} ${name}`)),
  );
  return helps ? candidate : undefined;
}

/**
 * @param {History} history
 * @param {Resource[][]} suspects
 * @param {Entry | undefined} accepted
 */
function nackedChange({ entries }, suspects, accepted) {
  const start = entries.findIndex(({ nodes }) => nodes.nacking > 0);
  if (start < 0) return undefined;
  for (const entry of entries.slice(start)) {
    const { changes, first_changes } = entry;
    if (!changes) break;
    /** @param {Resource} resource */
    const isChanged = ({ type, name }) =>
      ["added", "changed"].some((verb) => first_changes.includes(`${verb} ${type} ${name}`));
    const isNamed = suspects.some((resources) => resources.every(isChanged));
    if (isNamed || (accepted && entry.replaced === accepted.id)) return entry;
    const hasUnnamed = changes.added + changes.changed + changes.removed > first_changes.length;
    if (hasUnnamed || suspects.flat().some(isChanged)) break;
  }
  return undefined;
}
