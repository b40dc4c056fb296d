// Rollbacks, rollouts and quarantines.

import * as address from "./address.js";
import { releasePath, showDifference } from "./difference.js";
import { read } from "./documents.js";
import { h, render } from "./dom.js";
import { noteRollout } from "./head.js";
import { clock, count, duration, number, remaining, since } from "./text.js";

/** The number of rollbacks whose difference the banner shows, and of the nodes that a step names. */
const MAX_ROLLBACKS = 3;
const MAX_NAMES = 3;

const banner = document.getElementById("steering");
const overview = () => read("api/v1/steering").data;

/** Shows the rollouts in progress, a shared one only once, and what the release of a rollback would send. */
export function showSteering(nodes) {
  const { groups = [], fleet, omitted } = overview() ?? {};
  const placed = nodes.filter((node) => node.assigned?.step);
  const shared = (fleet?.rollouts ?? []).filter((rollout) => rollout.failure === null);
  const own = groups.filter(({ rollout }) => rollout && !rollout.shared && !rollout.joining);
  const isJoining = groups.some(({ rollout }) => rollout?.joining);
  const line = (subject, rollout, start, isMember, extent = "") =>
    h(
      "li",
      subject,
      h("b", `Rollout in step ${rollout.step} of ${rollout.steps}`),
      `${number(rollout.acked)} ACKed, ${number(rollout.nacked)} NACKed, ${number(rollout.waiting)} waiting${extent}`,
      start && ["; for ", since(start)],
      rollout.warning && h("p.nacking", rollout.warning, " The group's page shows how to stop it."),
      steps(rollout, placed.filter(isMember)),
    );
  const members = ({ groups: total, names }) => {
    if (names.length === 0) return count(total, "group");
    return [link(names[0]), total > 1 && ` and ${count(total - 1, "other group")}`];
  };
  const isInProgress = isJoining || shared.length + own.length > 0;
  const rollbacks = groups.filter(({ rollback, model, served }) => rollback && model !== served);
  const unsent = rollbacks.slice(0, MAX_ROLLBACKS).map(release);
  banner.hidden = !isInProgress && unsent.length === 0;
  noteRollout(isInProgress);
  render(
    banner,
    shared.map((it) => {
      const isMember = ({ group }) =>
        shared.length === 1 ? !own.some(({ name }) => name === group) : it.names.includes(group);
      return line(members(it), it, it.since, isMember, ` of ${count(it.nodes, "node")}`);
    }),
    isJoining && h("li", "Changed groups are about to start a shared rollout"),
    own.map(({ name, rollout, holds }) => {
      const start = holds.find(({ cause }) => cause === "rollout")?.since;
      return line(link(name), rollout, start, ({ group }) => group === name);
    }),
    unsent,
    // The groups of shared rollouts come last in the list.
    omitted > 0 &&
      own.includes(groups.at(-1)) &&
      h("li.empty", count(omitted, "more steered group")),
  );
}

const link = (name) => h("a.name", { href: address.link({ view: "group", name }) }, name);

/** The steps of a rollout with the nodes of each one. The current step has the time until the next. */
export function steps({ step, soak_ends, waits_for }, nodes) {
  const left = Date.parse(soak_ends) - clock.now();
  const wait = left > 0 ? ["next step in ", remaining(soak_ends)] : "waits for its canaries";
  const entry = ({ percent, soak_seconds }, at) => {
    const names = nodes.filter((node) => node.assigned?.step === at + 1).map((node) => node.id);
    const more = names.length > MAX_NAMES ? ", …" : "";
    const isCurrent = at + 1 === step;
    return h(
      "li",
      { "aria-current": isCurrent && "step", class: at + 1 < step && "passed" },
      h("strong", `Step ${at + 1}: ${percent === null ? "labelled nodes" : `${percent} %`}`),
      count(names.length, at === 0 ? "node" : "more node"),
      names.length > 0 && ` (${names.slice(0, MAX_NAMES).join(", ")}${more})`,
      at + 1 < step && ", passed",
      isCurrent && [", ", waits_for ? `waits for ${waits_for}` : wait],
      at + 1 > step && soak_seconds > 0 && `, soaks for ${duration(soak_seconds * 1000)}`,
    );
  };
  return h("ol.steps", overview()?.plan.map(entry));
}

/** The change that the nodes of a rolled-back group would get from a release. */
function release(group) {
  const path = releasePath(group);
  const title = h("b", "A release would send");
  return h("li", { "data-key": path }, link(group.name), title, showDifference(path));
}

const partName = ({ type, name, virtual_host }) =>
  `${virtual_host === null ? "" : `virtual host ${virtual_host} of `}${type} ${name}`;

export const quarantined = (part) =>
  h(
    "li",
    h("b", partName(part)),
    part.left_out ? " is left out" : " keeps its last ACKed version",
    ` for ${part.clients?.join(", ") ?? "all nodes"}. NACKed by ${part.nacked_by.join(", ")}:`,
    h("blockquote", part.error),
    part.withheld_with.length > 0 && `Withheld with it: ${part.withheld_with.join(", ")}.`,
  );
