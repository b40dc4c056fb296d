// Rollbacks, rollouts and quarantines. They change without a change of any node, so they have their own requests.

import * as address from "./address.js";
import { h, render } from "./dom.js";
import { noteRollout } from "./head.js";
import { Document } from "./service.js";
import { count, number, since } from "./text.js";

const INTERVAL = 2000;

const banner = document.getElementById("steering");
const overview = new Document(drawBanner);
let details = null;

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

/** Shows the rollouts in progress, a shared one only once. The list of problems has all other holds. */
function drawBanner() {
  const { groups = [], fleet, omitted } = overview.data ?? {};
  const shared = (fleet?.rollouts ?? []).filter((rollout) => rollout.failure === null);
  const own = groups.filter(({ rollout }) => rollout && !rollout.shared && !rollout.joining);
  const isJoining = groups.some(({ rollout }) => rollout?.joining);
  const link = (name) => h("a.name", { href: address.link({ view: "group", name }) }, name);
  const line = (subject, rollout, start, extent = "") =>
    h(
      "li",
      subject,
      h("b", `Rollout in step ${rollout.step} of ${rollout.steps}`),
      `${number(rollout.acked)} ACKed, ${number(rollout.nacked)} NACKed, ${number(rollout.waiting)} waiting${extent}`,
      start && ["; for ", since(start)],
    );
  const members = ({ groups: total, names }) => {
    if (names.length === 0) return count(total, "group");
    return [link(names[0]), total > 1 && ` and ${count(total - 1, "other group")}`];
  };
  const isInProgress = isJoining || shared.length + own.length > 0;
  banner.hidden = !isInProgress;
  noteRollout(isInProgress);
  render(
    banner,
    shared.map((it) => line(members(it), it, it.since, ` of ${count(it.nodes, "node")}`)),
    isJoining && h("li", "Changed groups are about to start a shared rollout"),
    own.map(({ name, rollout, holds }) =>
      line(link(name), rollout, holds.find(({ cause }) => cause === "rollout")?.since),
    ),
    // The groups of shared rollouts come last in the list.
    omitted > 0 && own.includes(groups.at(-1)) && h("li.empty", count(omitted, "more steered group")),
  );
}

const partName = ({ type, name, virtual_host }) =>
  `${virtual_host === null ? "" : `virtual host ${virtual_host} of `}${type} ${name}`;

/** The quarantine and the decisions of a group. */
export function steeringSections(name) {
  const group = details.data;
  if (group?.name !== name) return null;
  const decisions = group.events.map(({ at, text }) => [text, since(at)]);
  return h(
    "div.steered",
    { "data-key": "steering" },
    group.quarantine.length > 0 &&
      h("section", h("h3", "Quarantine"), h("ul", group.quarantine.map(quarantined))),
    decisions.length > 0 && section("Decisions", ["Decision", "Age"], decisions),
  );
}

const quarantined = (part) =>
  h(
    "li",
    h("b", partName(part)),
    part.left_out ? " is left out" : " keeps its last ACKed version",
    ` for ${part.clients?.join(", ") ?? "all nodes"}. NACKed by ${part.nacked_by.join(", ")}:`,
    h("blockquote", part.error),
    part.withheld_with.length > 0 && `Withheld with it: ${part.withheld_with.join(", ")}.`,
  );

function section(title, columns, rows) {
  const row = (tag, cells) => h("tr", ...cells.map((cell) => h(tag, cell)));
  const body = rows.map((cells) => row("td", cells));
  return h("section", h("h3", title), h("table", h("thead", row("th", columns)), h("tbody", body)));
}
