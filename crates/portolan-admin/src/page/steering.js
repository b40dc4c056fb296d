// Rollbacks, rollouts and quarantines. They change without a change of any node, so they have their own requests.

import * as address from "./address.js";
import { asSent, changeList } from "./difference.js";
import { h, render } from "./dom.js";
import { noteRollout } from "./head.js";
import { Document } from "./service.js";
import { clock, count, duration, number, since } from "./text.js";

const INTERVAL = 2000;
/** The number of rollbacks whose difference the banner shows, and of the nodes that a step names. */
const MAX_ROLLBACKS = 3;
const MAX_NAMES = 3;

const banner = document.getElementById("steering");
const overview = new Document(drawBanner);
const releases = Array.from({ length: MAX_ROLLBACKS }, () => new Document(drawBanner));
let details = null;
/** The nodes that a rollout has reached or will reach. */
let placed = [];

/** Takes the nodes of the fleet. */
export function noteNodes(nodes) {
  placed = nodes.filter((node) => node.assigned?.step);
  drawBanner();
}

/** Keeps the notices up to date. Calls `changed` when the sections of the shown group have new data. */
export function followSteering(changed) {
  details = new Document(changed);
  const load = () => {
    if (document.hidden || overview.data?.enabled === false) return;
    const { view, name } = address.read();
    overview.load("api/v1/steering");
    details.load(view === "group" ? `api/v1/steering/${encodeURIComponent(name)}` : null);
  };
  for (const event of ["hashchange", "addresschange"]) addEventListener(event, load);
  setInterval(load, INTERVAL);
  load();
}

/** Shows the rollouts in progress, a shared one only once, and what the release of a rollback would send. */
function drawBanner() {
  const { groups = [], fleet, omitted } = overview.data ?? {};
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
      steps(rollout, placed.filter(isMember)),
    );
  const members = ({ groups: total, names }) => {
    if (names.length === 0) return count(total, "group");
    return [link(names[0]), total > 1 && ` and ${count(total - 1, "other group")}`];
  };
  const isInProgress = isJoining || shared.length + own.length > 0;
  const rollbacks = groups.filter(({ rollback, model, served }) => rollback && model !== served);
  const unsent = releases.map((difference, at) => release(difference, rollbacks[at]));
  banner.hidden = !isInProgress && !unsent.some(Boolean);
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
  const wait = left > 0 ? `next step in ${duration(left)}` : "waits for its canaries";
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
      isCurrent && `, ${waits_for ? `waits for ${waits_for}` : wait}`,
      at + 1 > step && soak_seconds > 0 && `, soaks for ${duration(soak_seconds * 1000)}`,
    );
  };
  return h("ol.steps", overview.data?.plan.map(entry));
}

/** The change that the nodes of a rolled-back group would get from a release. */
function release(difference, group) {
  const history = group && `api/v1/groups/${encodeURIComponent(group.name)}/history`;
  const path = group
    ? `${history}/diff?from=${group.served}&to=${group.model}${asSent(group)}`
    : null;
  if (path !== difference.path) difference.load(path);
  if (!difference.data) return null;
  const title = h("b", "A release would send");
  return h("li", { "data-key": path }, link(group.name), title, changeList(difference.data));
}

const partName = ({ type, name, virtual_host }) =>
  `${virtual_host === null ? "" : `virtual host ${virtual_host} of `}${type} ${name}`;

/** The rollout, rollback, quarantine and decisions of the open group. `null` while they load, and without steering. */
export const steeringOf = (name) => (details.data?.name === name ? details.data : null);

export const quarantined = (part) =>
  h(
    "li",
    h("b", partName(part)),
    part.left_out ? " is left out" : " keeps its last ACKed version",
    ` for ${part.clients?.join(", ") ?? "all nodes"}. NACKed by ${part.nacked_by.join(", ")}:`,
    h("blockquote", part.error),
    part.withheld_with.length > 0 && `Withheld with it: ${part.withheld_with.join(", ")}.`,
  );
