// The top of a group's page. Each card answers three questions: what is wrong and why, what changed, and what to do next.

import * as address from "./address.js";
import { action, commandLine, connectHint, noTokenHint, rollbackStep, step } from "./commands.js";
import { releasePath, showDifference } from "./difference.js";
import { h } from "./dom.js";
import { fold } from "./fold.js";
import { entryTitle, firstNackedEntry, nackedEntry, newestUpdate, nodesOnOthers, shortId, withShortIds } from "./history.js";
import { canResend, hasSecretFiles, isShortened, splitNack, tidyNack } from "./nack_text.js";
import { CORRECT_FIRST, endpoints, failsRequests, hasUnknownStart, isDenial, remedy } from "./problems.js";
import { quarantined, steps } from "./steering.js";
import { ago, breakable, count, number, plainCancellation, since, unknownNodes } from "./text.js";
import { entryLink, updateLink } from "./timeline.js";

/** @import { Entry, History, Nack, Update } from "./history.js" */
/** @import { Problem } from "./problems.js" */

/**
 * @typedef {object} FleetNode See `nodes` in `api/v1/fleet`.
 * @property {string} id
 * @property {string} state
 * @property {string} reason
 * @property {string} since
 * @property {boolean} [denied]
 * @property {boolean} [left_behind]
 * @property {{ role: string }} [assigned]
 */

/** @typedef {{ step: number, steps: number, soak_ends: string | null, waits_for: string | null, warning?: string }} Rollout */

/**
 * @typedef {object} Steering See `api/v1/steering/{name}`.
 * @property {string} name
 * @property {string} model
 * @property {string} served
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
 * @property {number[]} publications The numbers of the stored ones, newest first.
 * @property {string | null} knownSince
 */

/** The number of different reasons, and of names, in a card. */
const MAX_LISTED = 3;

const CORRECT = "Correct the resource in the source, or revert the change there.";
const CORRECT_SEVERAL = "Correct the resource in the source. Reverting only one of its changes may not end the NACK.";
const UNKNOWN_ORIGIN =
  "No stored publication shows how this began. Look for the cluster in the events below, or in the history of your source.";
const WAIT =
  "Wait. The rollout continues by itself, and rolls back if a step fails. Fewer NACKs than the quorum do not stop it.";

/**
 * The most urgent card first. There is at least one.
 * @param {Group} group
 */
export function statusCards(group) {
  const nacking = group.nodes.filter(({ state }) => state === "nacking");
  const behind = group.nodes.filter(({ state }) => state === "behind");
  const denied = group.disconnected.filter((node) => node.denied);
  const left = group.disconnected.filter((node) => node.left_behind);
  /** @param {boolean} isWarning */
  const problems = (isWarning) =>
    group.problems
      .filter((problem) => problem.warning === isWarning && !failsRequests(problem))
      .map((problem) => problemCard(group, problem));
  const emptyClusters = group.problems.filter(failsRequests).map((problem) => problemCard(group, problem));
  const cards = [
    ...nackCards(group, nacking),
    ...problems(false),
    behind.length > 0 &&
      nodesCard(group, behind, `${share(group, behind.length)} behind for more than 30 s`),
    left.length > 0 && leftCard(group, left),
    denied.length > 0 && nodesCard(group, denied, `${count(denied.length, "node")} denied access`),
    group.steering?.rollout && rolloutCard(group, group.steering.rollout),
  ].filter(Boolean);
  // A cluster without endpoints replaces only the reassuring card, and not that of a group without nodes.
  const isCalm = cards.length === 0 && (emptyClusters.length === 0 || group.nodes.length === 0);
  return h("div.cards", cards, emptyClusters, isCalm && calmCard(group), problems(true));
}

/**
 * @param {{ tone: string, title: string, start?: string, mayBeOlder?: boolean, effect?: unknown }} head
 * @param {Record<string, unknown>} rows By label. Rows without content are left out.
 */
function card({ tone, title, start, mayBeOlder, effect }, rows) {
  const shown = Object.entries(rows).filter(([, content]) => content);
  return h(
    `section.card.panel.${tone}`,
    h(
      "header",
      h("h2", title),
      start && h("span", mayBeOlder ? "for at least " : "for ", since(start)),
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
 * @param {number} some
 */
function share({ nodes, isComplete }, some) {
  if (!isComplete || some > nodes.length) return `At least ${count(some, "node")}`;
  return `${number(some)} of ${count(nodes.length, "node")}`;
}

/**
 * The last change of any type. Endpoints and secrets are no part of a configuration.
 * @param {Group} group
 */
function lastChange(group) {
  const configuration = change(group, group.history?.entries[0]);
  const update = newestUpdate(group.history);
  if (!update) return configuration;
  if (configuration && group.history?.routine_updates)
    return [h("p", configuration), h("p", h("span.empty", "Newest of many updates: "), updated(group, update))];
  return [
    h("p", updated(group, update)),
    configuration && h("p", h("span.empty", "Newest configuration: "), configuration),
  ];
}

/**
 * The change that caused a problem. One publication can have a configuration and an update.
 * @param {Group} group
 * @param {Problem} problem
 */
function origin(group, { publication }) {
  if (publication === undefined) return h("p.empty", UNKNOWN_ORIGIN);
  const update = group.history?.updates.find((each) => each.publication === publication);
  const entry = group.history?.entries.find((each) => each.publication === publication);
  const links = [update && updated(group, update), change(group, entry)].filter(Boolean);
  return links.length > 0 ? links.map((link) => h("p", link)) : `Publication ${publication}`;
}

/**
 * @param {Group} group
 * @param {Update} update
 */
const updated = (group, update) => [
  updateLink(group, update, `Changed ${update.text}`),
  h("span.empty", " · ", ago(update.at)),
];

/**
 * @param {Group} group
 * @param {Entry | undefined} entry
 */
function change(group, entry) {
  if (!entry?.changes) return null;
  return [
    entryLink(group, entry, entryTitle(entry)),
    h("span.empty", " · ", h("code", shortId(entry)), " · ", ago(entry.since)),
  ];
}

/**
 * The first different reasons of some nodes, each with links to its first nodes.
 * @param {FleetNode[]} nodes
 * @param {(reason: string) => unknown} show
 */
const reasons = (nodes, show) =>
  causes(nodes.map(({ id, reason }) => ({ reason, nodes: [id], node_count: 1 })), show);

/**
 * Combines equal reasons, and lists the first ones.
 * @param {Nack["reasons"]} reports
 * @param {(reason: string) => unknown} show
 */
function causes(reports, show) {
  const all = [...new Set(reports.map(({ reason }) => reason))];
  const listed = all.slice(0, MAX_LISTED).map((reason) => {
    const alike = reports.filter((report) => report.reason === reason);
    const ids = alike.flatMap(({ nodes }) => nodes).sort();
    const total = alike.reduce((sum, { node_count }) => sum + node_count, 0);
    const links = firstOf(ids, (node) => h("a", { href: address.link({ node }) }, node), total);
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
 * @param {number} [total] Also counts the items that the list leaves out.
 */
const firstOf = (items, show, total = items.length) => [
  items.slice(0, MAX_LISTED).map((item, index) => [index > 0 && ", ", show(item)]),
  total > MAX_LISTED && ` and ${number(total - MAX_LISTED)} more`,
];

/**
 * One card for each NACK that the server has traced, and one for the untraced nodes with another message.
 * @param {Group} group
 * @param {FleetNode[]} nodes The NACKing ones.
 */
function nackCards(group, nodes) {
  if (nodes.length === 0) return [];
  const nacks = group.history?.nacks ?? [];
  const cards = nacks.map((nack) => nackCard(group, nack));
  // Further nodes can be on a replica that has not reported the details.
  const traced = nacks.reduce((sum, { node_count }) => sum + node_count, 0);
  const messages = nacks.flatMap((nack) => nack.reasons.map(({ reason }) => tidyNack(reason)));
  const others = nodes.filter(({ reason }) => !messages.some((message) => reason.startsWith(message)));
  if (traced >= nodes.length || others.length === 0) return cards;
  const head = nackHead(group, others.length, others[0].since);
  const next = [h("p", CORRECT), checkStep(group)];
  return [...cards, card(head, { Cause: reasons(others, nackMessage), "Next step": next })];
}

/**
 * @param {Group} group
 * @param {number} nodes
 * @param {string} start
 */
const nackHead = (group, nodes, start) => ({
  tone: "bad",
  title: `${share(group, nodes)} rejected an update (NACK)`,
  start,
  effect:
    "Requests may be failing, because Envoy can still apply the update's removals and valid resources. " +
    "A node keeps an earlier version of a rejected resource only if it had one, and only until that node restarts.",
});

/** @param {string} reason */
function nackMessage(reason) {
  const [context, cause] = splitNack(reason);
  const full = { path: reason, isOpen: false, title: "Full message", content: () => reason };
  return [breakable(context), h("b", breakable(cause)), isShortened(reason) && fold(full)];
}

/**
 * @param {Group} group
 * @param {Nack} nack
 */
function nackCard(group, nack) {
  const { type, resources, other_changes } = nack;
  const entry = nackedEntry(group.history, nack);
  const messages = nack.reasons.map((report) => ({ ...report, reason: tidyNack(report.reason) }));
  const others = `Also edited in ${count(other_changes, "other rejected change")}, which can have a fault too.`;
  const first = change(group, firstNackedEntry(group.history, nack));
  const changes = [
    change(group, entry),
    other_changes > 0 && h("p.empty", others),
    first && h("p", h("span.empty", "Another fault can have hidden this one since the first: "), first),
  ];
  const advice = other_changes > 0 ? CORRECT_SEVERAL : CORRECT;
  return card(nackHead(group, nack.node_count, nack.since), {
    Cause: causes(messages, nackMessage),
    Resource: resources.length > 0 && firstOf(resources, (name) => [`${type} `, h("b", name)]),
    "Changed in": entry && changes,
    "Next step": [h("p", advice), undo(group, nack), retry(group, nack), checkStep(group)],
  });
}

/**
 * The step after a fix on the nodes, such as a port that is free again.
 * @param {Group} group
 * @param {Nack} nack
 */
function retry({ name }, { type, reasons }) {
  const condition = "If you fixed the cause on the nodes instead";
  if (canResend(type)) return step(`${condition}, retry:`, action("resend-nacked", {}, name));
  if (reasons.every(({ reason }) => hasSecretFiles(reason)))
    return h("p.empty", `${condition}, check their /certs. Envoy 1.37 or newer loads a secret's files when they arrive.`);
  return h("p.empty", `${condition}, change the resource's content anyway. Envoy does not load the same bytes twice.`);
}

/**
 * The rollback that ends a NACK, if one is known.
 * @param {Group} group
 * @param {Nack} nack
 */
function undo({ name, history }, { accepted, changed_in }) {
  if (!history?.steered) return noTokenHint();
  if (accepted)
    return rollbackStep("To return to the last accepted configuration now:", shortId({ id: accepted }), name);
  return (
    changed_in &&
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
    mayBeOlder: hasUnknownStart(problem),
    effect: problem.frozen !== null && [
      isDenial(problem) && "The newest change was not published. ",
      !isFrozenByOther && endpoints(problem),
    ],
  };
  const reason = withShortIds(problem.reason, group.history);
  return card(head, {
    Cause: parts?.length ? h("ul", parts.map(quarantined)) : [reason, ...others].map(quote),
    "Changed in": failsRequests(problem) && replica === null && origin(group, problem),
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
  const steering = replica === null ? group.steering : null;
  if (!steering?.rollback || !history) return card(head, { Cause: cause, "Next step": problem.next_step });

  const needsRelease = steering.rollback.until === "released";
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
    ? releaseAdvice(group, steering)
    : h("p", "Revert or correct the change in the source. Otherwise the next edit sends it again.");
  const purpose = "To keep all nodes on the earlier configuration until you release it:";
  const canExtend = remaining > 0 || !needsRelease;
  const rows = {
    Cause: cause,
    [needsRelease ? "Held back" : "Rolled back"]: newer.length > 0 && [
      newer.slice(0, MAX_LISTED).map((entry) => h("p", change(group, entry))),
      newer.length > MAX_LISTED && h("p.empty", count(newer.length - MAX_LISTED, "earlier change")),
    ],
    "Next step": [
      advice,
      problem.commands.map(remedy),
      canExtend && served && rollbackStep(purpose, shortId(served), group.name),
      checkStep(group),
    ],
  };
  return card({ ...head, effect }, rows);
}

/**
 * The card has its own difference, because the timeline shows that of any entry that the reader has selected.
 * @param {Group} group
 * @param {Steering} steering
 */
function releaseAdvice({ problems }, steering) {
  if (problems.some(isDenial)) return h("p", CORRECT_FIRST);
  if (steering.model === steering.served)
    return h("p", "The source matches the served configuration, so you can release the rollback.");
  return [
    h("p", "A release sends the current source. Review its diff below, and release once it is correct."),
    h("div.release", showDifference(releasePath(steering))),
  ];
}

/** @param {string} reason */
const quote = (reason) => h("blockquote", breakable(reason));

/**
 * @param {Group} group
 * @param {FleetNode[]} nodes
 */
function leftCard(group, nodes) {
  const head = {
    tone: "warn",
    title: `${count(nodes.length, "node")} left without a change`,
    start: nodes[0].since,
    effect: "A proxy that still runs serves its old configuration until it reconnects.",
  };
  return card(head, {
    Cause: reasons(nodes, breakable),
    "Last change": lastChange(group),
    "Next step":
      "Check whether these proxies hang, have lost their machine, or cannot reach the control plane. " +
      "If you stopped them, there is nothing to do, and they leave this page after ten minutes.",
  });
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
    tone: rollout.warning ? "warn" : "busy",
    title: `Rolling out: step ${rollout.step} of ${rollout.steps}`,
    effect:
      canaries &&
      `${count(canaries.acked, "node")} accepted the change so far, and ${canaries.nacking || "none"} rejected it.`,
  };
  return card(head, {
    Change: change(group, group.history?.entries[0]),
    Progress: steps(rollout, group.nodes),
    "Next step": [
      rollout.warning
        ? h("p", h("strong", rollout.warning), " Revert the change in the source, or cancel the rollout.")
        : h("p", WAIT),
      step("To undo it until the source changes again:", action("cancel-rollout", {}, group.name)),
      !rollout.warning && step("To skip the remaining steps:", action("complete-rollout", {}, group.name)),
      rollout.warning && noTokenHint(),
    ],
  });
}

/** @param {Group} group */
function calmCard(group) {
  const { name, nodes, disconnected, isComplete, knownSince } = group;
  const rows = { "Last change": lastChange(group), "Known nodes": knownSince && unknownNodes(knownSince) };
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
    const title = `${share(group, updating.length)} updating`;
    return card(
      { tone: "busy", title },
      { ...rows, "Next step": "Wait. An update can take some seconds." },
    );
  }
  // The steering describes only this replica, and can be a moment older than the nodes.
  const assigned = nodes.filter((node) => node.assigned);
  if (assigned.length > 0) {
    const isRollback = assigned.every((node) => node.assigned?.role === "rolled_back");
    const title = isRollback ? "A rollback is in effect" : "Rolling out";
    return card({ tone: "busy", title }, { ...rows, Nodes: reasons(assigned, breakable) });
  }
  const noun = disconnected.length > 0 || knownSince ? "connected node" : "node";
  const all = nodes.length === 1 ? `The only ${noun} has` : `All ${count(nodes.length, noun)} have`;
  const head = isComplete
    ? { tone: knownSince ? "plain" : "good", title: "Up to date", effect: `${all} accepted the newest configuration.` }
    : {
        tone: "plain",
        title: "No known problem",
        effect: "The fleet's list leaves out some nodes.",
      };
  const check = knownSince ? "Check that you run no more proxies than these." : "Nothing to do.";
  const advice = group.hasAdvisories
    ? "Review the settings without effect, which are listed below."
    : `${check} If requests fail anyway, review the changes below.`;
  const absent = disconnected.length > 0 && [
    firstOf(disconnected, ({ id }) => h("a", { href: address.link({ node: id }) }, id)),
    ". A proxy that still runs gets no change until it reconnects.",
  ];
  return card(head, { ...rows, Disconnected: absent, "Next step": advice });
}
