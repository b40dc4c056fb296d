// The top of a group's page. Each card answers three questions: what is wrong and why, what changed, and what to do next.

import * as address from "./address.js";
import { action, commandLine, connectHint, noTokenHint, rollbackStep, step } from "./commands.js";
import { h } from "./dom.js";
import { fold } from "./fold.js";
import { entryTitle, historyPath, nodesOnOthers, shortId, withShortIds } from "./history.js";
import { isShortened, splitNack } from "./nack_text.js";
import { endpoints, isDenial, remedy } from "./problems.js";
import { Document } from "./service.js";
import { quarantined, steps } from "./steering.js";
import { ago, breakable, capitalize, count, number, plainCancellation, since } from "./text.js";

/** @import { Entry, History } from "./history.js" */
/** @import { Problem } from "./problems.js" */

/** @typedef {{ id: string, state: string, reason: string, since: string, denied?: boolean }} FleetNode */

/** @typedef {{ step: number, steps: number, soak_ends: string | null, waits_for: string | null }} Rollout */

/**
 * @typedef {object} Steering See `api/v1/steering/{name}`.
 * @property {{ until: string } | null} rollback
 * @property {Rollout | null} rollout
 * @property {object[]} quarantine
 * @property {{ at: string, text: string }[]} events
 */

/**
 * @typedef {object} Group
 * @property {string} name
 * @property {FleetNode[]} nodes The connected ones, the most urgent first.
 * @property {FleetNode[]} disconnected
 * @property {boolean} isComplete Whether the fleet's list has all nodes.
 * @property {Problem[]} problems
 * @property {boolean} hasAdvisories
 * @property {History | null} history
 * @property {Steering | null} steering
 */

/** The number of different reasons, and of names, in a card. */
const MAX_LISTED = 3;

let changed = () => {};
/** The first NACKing node. Only the details of a node name the NACKed resources. */
const sample = new Document(() => changed());
let sampled = /** @type {FleetNode | undefined} */ (undefined);
/** What a rollback to `rollbackCandidate` would undo. */
const undone = new Document(() => changed());

/** @param {() => void} draw Called when the details of a NACK have loaded. */
export function followStatus(draw) {
  changed = draw;
}

/**
 * The most urgent card first. There is at least one.
 * @param {Group} group
 */
export function statusCards(group) {
  const nacking = group.nodes.filter(({ state }) => state === "nacking");
  const behind = group.nodes.filter(({ state }) => state === "behind");
  const denied = group.disconnected.filter((node) => node.denied);
  if (nacking[0] !== sampled) {
    sampled = nacking[0];
    sample.load(sampled ? `api/v1/nodes/${encodeURIComponent(sampled.id)}` : null);
  }
  const path = group.history && undonePath(group.history);
  if (path !== undone.path) undone.load(path);
  /** @param {boolean} isWarning */
  const problems = (isWarning) =>
    group.problems.filter(({ warning }) => warning === isWarning).map((p) => problemCard(group, p));
  const cards = [
    nacking.length > 0 && nackCard(group, nacking),
    ...problems(false),
    behind.length > 0 &&
      nodesCard(group, behind, `${share(group, behind)} behind for more than 30 s`),
    denied.length > 0 && nodesCard(group, denied, `${count(denied.length, "node")} denied access`),
    group.steering?.rollout && rolloutCard(group, group.steering.rollout),
  ].filter(Boolean);
  return h("div.cards", cards.length > 0 ? cards : calmCard(group), problems(true));
}

/**
 * @param {{ tone: string, title: string, start?: string, effect?: unknown }} head
 * @param {Record<string, unknown>} rows By label. Rows without content are left out.
 */
function card({ tone, title, start, effect }, rows) {
  const shown = Object.entries(rows).filter(([, content]) => content);
  return h(
    `section.card.panel.${tone}`,
    h(
      "header",
      h("h2", title),
      start && h("span", "for ", since(start)),
      effect ? h("p", effect) : null,
    ),
    h(
      "dl",
      shown.map(([label, content]) =>
        h("div", { "data-key": label }, h("dt", label), h("dd", content)),
      ),
    ),
  );
}

/**
 * @param {Group} group
 * @param {FleetNode[]} some
 */
function share({ nodes, isComplete }, some) {
  if (!isComplete) return `At least ${count(some.length, "node")}`;
  return `${number(some.length)} of ${count(nodes.length, "node")}`;
}

/** @param {Group} group */
const lastChange = ({ history }) => change(history?.entries[0]);

/** @param {Entry | undefined} entry */
function change(entry) {
  if (!entry?.changes) return null;
  return [
    entryTitle(entry),
    h("span.empty", " · ", h("code", shortId(entry)), " · ", ago(entry.since)),
  ];
}

/**
 * The first different reasons of some nodes, each with links to its first nodes.
 * @param {FleetNode[]} nodes
 * @param {(reason: string) => unknown} show
 */
function reasons(nodes, show) {
  const all = [...new Set(nodes.map(({ reason }) => reason))];
  const listed = all.slice(0, MAX_LISTED).map((reason) => {
    const ids = nodes
      .filter((node) => node.reason === reason)
      .map(({ id }) => id)
      .sort();
    const links = firstOf(ids, (node) => h("a", { href: address.link({ node }) }, node));
    return [h("blockquote", show(reason)), h("p.empty", "On ", links)];
  });
  return [
    listed,
    all.length > MAX_LISTED && h("p.empty", count(all.length - MAX_LISTED, "more cause")),
  ];
}

/**
 * @template T
 * @param {T[]} items
 * @param {(item: T) => unknown} show
 */
const firstOf = (items, show) => [
  items.slice(0, MAX_LISTED).map((item, index) => [index > 0 && ", ", show(item)]),
  items.length > MAX_LISTED && ` and ${number(items.length - MAX_LISTED)} more`,
];

/**
 * @param {Group} group
 * @param {FleetNode[]} nodes
 */
function nackCard(group, nodes) {
  const resources = suspects()
    .flat()
    .map(({ type, name }) => [`${type} `, h("b", name)]);
  const head = {
    tone: "bad",
    title: `${share(group, nodes)} rejected an update (NACK)`,
    start: nodes[0].since,
    effect:
      "Requests may be failing, because Envoy can still apply the update's removals and valid resources. " +
      "A node keeps an earlier version of a rejected resource only if it had one, and only until that node restarts.",
  };
  return card(head, {
    Cause: reasons(nodes, (reason) => {
      const [context, cause] = splitNack(reason);
      const full = { path: reason, isOpen: false, title: "Full message", content: () => reason };
      return [breakable(context), h("b", breakable(cause)), isShortened(reason) && fold(full)];
    }),
    Resource: resources.length > 0 && firstOf(resources, (resource) => resource),
    "Changed in": group.history && change(nackedChange(group.history)),
    "Next step": [
      h("p", "Correct the resource in the source, or revert the change there."),
      undo(group),
      step(
        "If you fixed the cause on the nodes instead, retry:",
        action("resend-nacked", {}, group.name),
      ),
      checkStep(group),
    ],
  });
}

/** For each NACK of the sampled node, the resources of which at least one is invalid. */
function suspects() {
  /** @type {{ streams: { types: { type: string, nack: { message: string, resources: string[] } | null }[] }[] } | null} */
  const node = /** @type {any} */ (sample.data);
  const types = (node?.streams ?? []).flatMap(({ types }) => types);
  return types.flatMap(({ type, nack }) => {
    if (!nack?.resources.length) return [];
    // A new node NACKs its whole first response, but the message usually names the invalid resources.
    const words = new Set(nack.message.split(/: |\\n|[\s,'"]/));
    const named = nack.resources.filter((name) => words.has(name));
    return [(named.length > 0 ? named : nack.resources).map((name) => ({ type, name }))];
  });
}

/**
 * The server's default target, while nodes NACK the newest configuration. NACKs of endpoints and secrets do not count.
 * @param {History} history
 */
function rollbackCandidate({ entries, previous }) {
  if (!entries[0]?.nodes.nacking) return undefined;
  return entries.find(({ id, was_nacked }) => id === previous && !was_nacked);
}

/** @param {History} history */
function undonePath(history) {
  const from = rollbackCandidate(history);
  if (!from) return null;
  return `${historyPath(history.name)}/diff?from=${from.id}&to=${history.entries[0].id}`;
}

/**
 * The candidate, if it differs in a NACKed resource. A new node can reject a resource that all others accepted long ago.
 * @param {History} history
 */
export function lastAccepted(history) {
  /** @type {import("./difference.js").Difference | null} */
  const difference = /** @type {any} */ (undone.data);
  const differing = new Set(difference?.changes.map(({ type, name }) => `${type} ${name}`));
  const helps = suspects().some((resources) =>
    resources.every(({ type, name }) => differing.has(`${type} ${name}`)),
  );
  return helps ? rollbackCandidate(history) : undefined;
}

/**
 * The last change of a NACKed resource, if it is known. Later configurations inherit the NACK.
 * @param {History} history
 */
export function nackedChange(history) {
  const { entries } = history;
  const start = entries.findIndex(({ nodes }) => nodes.nacking > 0);
  if (start < 0) return undefined;
  const accepted = lastAccepted(history);
  const nacks = suspects();
  for (let at = start; at < entries.length; at += 1) {
    const { changes, first_changes } = entries[at];
    if (!changes) break;
    /** @param {{ type: string, name: string }} resource */
    const isChanged = ({ type, name }) =>
      ["added", "changed"].some((verb) => first_changes.includes(`${verb} ${type} ${name}`));
    const isNamed = nacks.some((resources) => resources.every(isChanged));
    if (isNamed || (accepted && entries[at + 1] === accepted)) return entries[at];
    const hasUnnamed = changes.added + changes.changed + changes.removed > first_changes.length;
    if (hasUnnamed || nacks.flat().some(isChanged)) break;
  }
  return undefined;
}

/**
 * The rollback that ends a NACK, if one is known.
 * @param {Group} group
 */
function undo({ name, history }) {
  if (!history?.steered) return noTokenHint();
  const target = lastAccepted(history);
  if (target)
    return rollbackStep("To return to the last accepted configuration now:", shortId(target), name);
  return (
    nackedChange(history) &&
    h("p.empty", "To roll back, select a configuration from before that change below.")
  );
}

/**
 * The styles hide it after a visible command that changes something.
 * @param {Group} group
 */
const checkStep = ({ name }) =>
  step("After the fix, check the result:", commandLine("status", {}, name));

/**
 * @param {Group} group
 * @param {Problem} problem
 */
function problemCard(group, problem) {
  const { cause, replica, deletion } = problem;
  if (cause === "rollback") return rollbackCard(group, problem);
  const isFrozenByOther =
    !problem.frozen && group.problems.some((other) => other.frozen && other.replica === replica);
  const commands = replica === null ? problem.commands.map(remedy) : [];
  const others = problem.other_reasons.map(({ reason }) => reason);
  const parts = cause === "quarantine" && replica === null ? group.steering?.quarantine : null;
  const head = {
    tone: problem.warning ? "warn" : "bad",
    title: replica === null ? problem.title : `${problem.title} on ${replica}`,
    start: problem.since,
    effect: problem.frozen !== null && [
      isDenial(problem) && "The newest change was not published. ",
      !isFrozenByOther && endpoints(problem),
    ],
  };
  const reason = withShortIds(problem.reason, group.history);
  return card(head, {
    Cause: parts?.length ? h("ul", parts.map(quarantined)) : [reason, ...others].map(quote),
    Deletion: deletion !== null && h("code", deletion),
    "Next step": [h("p", problem.next_step), commands, checkStep(group)],
  });
}

/**
 * @param {Group} group
 * @param {Problem} problem
 */
function rollbackCard(group, problem) {
  const { history } = group;
  const { replica } = problem;
  const title = replica === null ? problem.title : `${problem.title} on ${replica}`;
  const head = { tone: "warn", title, start: problem.since };
  const cause = quote(withShortIds(`Rolled back ${plainCancellation(problem.reason)}`, history));
  // The steering and the history describe only this replica.
  const rollback = replica === null ? group.steering?.rollback : null;
  if (!rollback || !history) return card(head, { Cause: cause, "Next step": problem.next_step });

  const needsRelease = rollback.until === "released";
  const served = history.entries.find((entry) => entry.served);
  const newer = served ? history.entries.slice(0, history.entries.indexOf(served)) : [];
  const remaining = nodesOnOthers(history);
  const effect = [
    remaining > 0 && h("strong", `The rollback leaves out ${count(remaining, "node")}. `),
    needsRelease
      ? "Newer configurations are held back. "
      : "The next configuration change in the source ends this rollback. ",
    "Endpoints and secrets are not rolled back.",
  ];
  const advice = needsRelease
    ? releaseAdvice(group)
    : "Revert or correct the change in the source. Otherwise the next edit sends it again.";
  const purpose = "To keep all nodes on the earlier configuration until you release it:";
  const canExtend = remaining > 0 || !needsRelease;
  const rows = {
    Cause: cause,
    [needsRelease ? "Held back" : "Rolled back"]: newer.length > 0 && [
      newer.slice(0, MAX_LISTED).map((entry) => h("p", change(entry))),
      newer.length > MAX_LISTED && h("p.empty", count(newer.length - MAX_LISTED, "earlier change")),
    ],
    "Next step": [
      h("p", advice),
      problem.commands.map(remedy),
      canExtend && served && rollbackStep(purpose, shortId(served), group.name),
      checkStep(group),
    ],
  };
  return card({ ...head, effect }, rows);
}

/** @param {Group} group */
function releaseAdvice({ problems, history }) {
  if (problems.some(isDenial)) return "Correct the source first. Then release the rollback.";
  if (history?.entries[0]?.served)
    return "The source matches the served configuration, so you can release the rollback.";
  return "A release sends the current source. Review its diff below, and release once it is correct.";
}

/**
 * `portolan serve` reports "EFFECT; the first is ERROR; hint: HINT", and the card already states the effect.
 * @param {string} reason
 */
function quote(reason) {
  const [error, ...hints] = reason
    .replace(/^[^;]* keep the previous resources[^;]*; the first is /, "")
    .split(/; hint: |; (?=did you mean )/);
  return h(
    "blockquote",
    breakable(error),
    hints.map((hint) => h("p", h("b", capitalize(hint)))),
  );
}

/**
 * @param {Group} group
 * @param {FleetNode[]} nodes
 * @param {string} title
 */
function nodesCard(group, nodes, title) {
  const inspect = commandLine("status", { node: nodes[0].id });
  return card(
    { tone: "warn", title, start: nodes[0].since },
    {
      Cause: reasons(nodes, breakable),
      "Last change": lastChange(group),
      "Next step": [h("p", "Inspect one of these nodes, and read its log."), inspect],
    },
  );
}

/**
 * @param {Group} group
 * @param {Rollout} rollout
 */
function rolloutCard(group, rollout) {
  const canaries = group.history?.entries.find((entry) => entry.on_canaries)?.nodes;
  const head = {
    tone: "busy",
    title: `Rolling out: step ${rollout.step} of ${rollout.steps}`,
    effect:
      canaries &&
      `${count(canaries.acked, "node")} accepted the change so far, and ${canaries.nacking || "none"} rejected it.`,
  };
  return card(head, {
    Change: lastChange(group),
    Progress: steps(rollout, group.nodes),
    "Next step": [
      h("p", "Wait. The rollout continues by itself, and rolls back if a step fails."),
      step("To undo it until the source changes again:", action("cancel-rollout", {}, group.name)),
      step("To skip the remaining steps:", action("complete-rollout", {}, group.name)),
    ],
  });
}

/** @param {Group} group */
function calmCard(group) {
  const { name, nodes, disconnected, isComplete } = group;
  const rows = { "Last change": lastChange(group) };
  if (nodes.length === 0 && isComplete) {
    if (disconnected.length > 0)
      return nodesCard(group, disconnected, "All nodes have disconnected");
    return card(
      { tone: "plain", title: "No nodes are connected" },
      { ...rows, "Next step": connectHint(name) },
    );
  }
  const updating = nodes.filter(({ state }) => state === "updating");
  if (updating.length > 0) {
    const title = `${share(group, updating)} updating`;
    return card(
      { tone: "busy", title },
      { ...rows, "Next step": "Wait. An update can take some seconds." },
    );
  }
  const all = nodes.length === 1 ? "The only node has" : `All ${count(nodes.length, "node")} have`;
  const head = isComplete
    ? { tone: "good", title: "Up to date", effect: `${all} accepted the newest configuration.` }
    : {
        tone: "plain",
        title: "No known problem",
        effect: "The fleet's list leaves out some nodes.",
      };
  const advice = group.hasAdvisories
    ? "Review the settings without effect, which are listed below."
    : "Nothing to do. If requests fail anyway, review the changes below.";
  return card(head, { ...rows, "Next step": advice });
}
