// What the list of nodes means: states, their order, the summary, and filters. No elements here.

import { tidyNack } from "./nack_text.js";

/** The time after which a node that is behind needs attention. */
const PATIENCE = 30_000;

/**
 * The states of nodes, in the order of attention. A node that was behind for a short time is `updating`. During a
 * rollback or a rollout, a node that has ACKed everything is `shown` with its role. Most disconnected nodes were stopped,
 * and after a deploy they outnumber the others.
 */
export const STATES = new Map([
  ["nacking", "NACK"],
  ["behind", "Behind"],
  ["left", "Left behind"],
  ["updating", "Updating"],
  ["canary", "Canary"],
  ["rolled_back", "Rolled back"],
  ["waiting", "Waiting"],
  ["latest", "Latest"],
  ["disconnected", "Disconnected"],
]);

const RANKS = new Map([...STATES.keys()].map((state, rank) => [state, rank]));

/** A node whose stream was denied is disconnected, but needs attention. */
const DENIED_RANK = RANKS.get("behind") + 0.5;

/** The state of a node or of one of its types at the time `now`. */
export function stateAt(state, since, now) {
  return state === "behind" && now - Date.parse(since) < PATIENCE ? "updating" : state;
}

/** Prepares the nodes of an answer for `sort`. Nodes without a replica belong to `replica`. */
export function prepare(nodes, replica) {
  for (const node of nodes) {
    node.reported = node.state;
    node.replica ??= replica;
    node.group ??= "";
    node.reason ??= assignment(node.assigned);
    if (node.left_behind) node.reason = `left without a change; ${node.reason}`;
    if (node.state === "nacking") node.reason = tidyNack(node.reason);
    node.start = node.state === "latest" ? 0 : Date.parse(node.since);
    node.order = orderOf(node.id);
  }
  return nodes;
}

/** The configuration of a node whose group is rolled back or has a rollout. */
function assignment(assigned) {
  if (!assigned) return "";
  const { configuration, role, step } = assigned;
  if (role === "canary") return `has the new configuration ${configuration} since step ${step}`;
  const until = step === null ? "" : ` until step ${step}`;
  return `has the earlier configuration ${configuration}${until}`;
}

/** Sorts numbers in names by value: edge-9 is before edge-10. */
const orderOf = (name) =>
  name.replace(/\d+/g, (digits) => (digits.length < 8 ? ZEROS[digits.length] + digits : digits));
const ZEROS = Array.from({ length: 8 }, (_, length) => "0".repeat(8 - length));

/** What the filter by text searches. Most answers are never searched. */
const textOf = (node) =>
  (node.text ??= [node.id, node.group, node.cluster, node.client, node.reason]
    .join("\n")
    .toLowerCase());

/** Updates the states of all nodes and sorts them: what needs attention first, then what has lasted longest. */
export function sort(nodes, now) {
  for (const node of nodes) {
    node.state =
      node.reported === "behind" && now - node.start < PATIENCE ? "updating" : node.reported;
    node.shown = (node.state === "latest" && node.assigned?.role) || node.state;
    if (node.left_behind) node.shown = "left";
    node.rank = node.denied ? DENIED_RANK : (RANKS.get(node.shown) ?? 0);
  }
  return nodes.sort(
    (a, b) =>
      a.rank - b.rank ||
      a.start - b.start ||
      (a.order < b.order ? -1 : a.order > b.order ? 1 : 0),
  );
}

/**
 * How many nodes are in each state. The `summary` of the service also counts omitted nodes, but listed ones can have
 * become `behind` since.
 */
export function summarize(nodes, summary) {
  const { earlier, canaries, nacking } = summary;
  const left = nodes.filter((node) => node.left_behind).length;
  const disconnected = summary.disconnected - left;
  const latest = summary.latest - earlier - canaries;
  const listed = nodes.filter((node) => node.state === "behind").length;
  const behind = Math.max(listed, summary.behind_over_30s);
  const updating = summary.behind - behind;
  return { nacking, behind, left, disconnected, updating, canary: canaries, earlier, latest };
}

/** Whether a node has ACKed the newest configuration of its group. */
export const hasLatest = ({ shown }) => shown === "latest" || shown === "canary";

/** The nodes that match all filters of the address. */
export function select(nodes, { state, replica, group, type, publication, text }) {
  const words = tidyNack(text ?? "").toLowerCase().split(/\s+/).filter(Boolean);
  return nodes.filter(
    (node) =>
      (!state || node.shown === state) &&
      (!replica || node.replica === replica) &&
      (!group || node.group === group) &&
      (!type || node.late?.includes(type)) &&
      (!publication || String(node.publication) === publication) &&
      words.every((word) => textOf(node).includes(word)),
  );
}

/** The reasons that several nodes share, the most frequent first. */
export function sharedReasons(nodes) {
  const reasons = new Map();
  // Stopped pods must not push the reasons of running ones out of sight.
  const hasConnected = nodes.some(({ state }) => state !== "disconnected");
  for (const { state, reason, denied, left_behind } of nodes) {
    if (state === "latest" || state === "updating" || !reason) continue;
    if (state === "disconnected" && hasConnected && !denied && !left_behind) continue;
    const entry = reasons.get(reason) ?? { state, reason, nodes: 0 };
    entry.nodes += 1;
    reasons.set(reason, entry);
  }
  return [...reasons.values()].filter((entry) => entry.nodes > 1).sort((a, b) => b.nodes - a.nodes);
}
