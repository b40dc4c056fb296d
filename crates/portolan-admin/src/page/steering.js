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

/** Shows the rollouts in progress. The list of problems has all other holds. */
function drawBanner() {
  const groups = (overview.data?.groups ?? []).filter((group) => group.rollout);
  const link = (name) => h("a.name", { href: address.link({ view: "group", name }) }, name);
  const age = (holds) => {
    const hold = holds.find(({ cause }) => cause === "rollout");
    return hold && ["; for ", since(hold.since)];
  };
  banner.hidden = groups.length === 0;
  noteRollout(groups.length > 0);
  render(
    banner,
    groups.map(({ name, rollout, holds }) =>
      h(
        "li",
        link(name),
        h("b", `Rollout in step ${rollout.step} of ${rollout.steps}`),
        `${number(rollout.acked)} ACKed, ${number(rollout.nacked)} NACKed, ${number(rollout.waiting)} waiting`,
        age(holds),
      ),
    ),
    overview.data?.omitted > 0 && h("li.empty", count(overview.data.omitted, "more steered group")),
  );
}

const partName = ({ type, name, virtual_host }) =>
  `${virtual_host === null ? "" : `virtual host ${virtual_host} of `}${type} ${name}`;

/** The quarantine, the configurations and the decisions of a group. */
export function steeringSections(name) {
  const group = details.data;
  if (group?.name !== name) return null;
  const decisions = group.events.map(({ at, text }) => [text, since(at)]);
  return h(
    "div.steered",
    { "data-key": "steering" },
    group.quarantine.length > 0 &&
      h("section", h("h3", "Quarantine"), h("ul", group.quarantine.map(quarantined))),
    h(
      "div.halves",
      section("Configurations", ["Id", "Label", "State", "Age"], configurations(group)),
      decisions.length > 0 && section("Decisions", ["Decision", "Age"], decisions),
    ),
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

const configurations = ({ history, model, served, rollout }) =>
  history.map((config) => {
    const states = [
      config.id === model && "model",
      config.id === served && "served",
      config.id === rollout?.to && "on canaries",
      rollout?.overtaken.includes(config.id) && "overtaken, still on some nodes",
      config.denied && "rolled back",
      config.omitted > 0 && `${count(config.omitted, "resource")} with secrets not stored`,
    ];
    const state = states.filter(Boolean).join(", ");
    return [h("code", config.id), config.label, state, since(config.since)];
  });

function section(title, columns, rows) {
  const row = (tag, cells) => h("tr", ...cells.map((cell) => h(tag, cell)));
  const body = rows.map((cells) => row("td", cells));
  return h("section", h("h3", title), h("table", h("thead", row("th", columns)), h("tbody", body)));
}
