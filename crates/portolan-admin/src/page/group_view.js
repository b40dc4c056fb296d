// One group, in the order of an operator's questions: its status, its changes, and then tabs for a closer look.

import * as address from "./address.js";
import { h, render } from "./dom.js";
import { explainSection, followExplain } from "./explain.js";
import { STATES } from "./fleet.js";
import { listenToFolds } from "./fold.js";
import { followHistory, historyOf, nodesOnOthers } from "./history.js";
import { findingsSection, noteText } from "./problems.js";
import { followPublications, publicationList } from "./publications.js";
import { Document } from "./service.js";
import { followStatus, statusCards } from "./status_cards.js";
import { followSteering, steeringOf } from "./steering.js";
import { followTimeline, timeline } from "./timeline.js";
import { capitalize, count, number } from "./text.js";
import { tree } from "./tree.js";

const TABS = [
  { id: "resources", title: "Resources", content: resourceTree },
  { id: "explain", title: "Explain a request", content: ({ name }) => explainSection(name) },
  {
    id: "publications",
    title: "Publications",
    content: (current) => publicationList(details.data.publications, current),
  },
];

const page = document.getElementById("group");
const details = new Document(draw);
let fleet = null;

page.addEventListener("input", ({ target }) => {
  if (target.matches("[data-value]"))
    address.replace({ ...address.read(), [target.name]: target.value });
});

listenToFolds(page, draw);
followSteering(draw);
followHistory(draw);
followStatus(draw);
followTimeline(draw);
followPublications(draw);
followExplain(page, draw);

/** Shows the group of the address. `isNew` fetches it again. */
export function showGroup(newest, current, isNew) {
  fleet = newest;
  const path =
    current.view === "group" ? `api/v1/groups/${encodeURIComponent(current.name)}` : null;
  if (path !== details.path || isNew) details.load(path);
  draw();
}

function draw() {
  const current = address.read();
  if (current.view !== "group" || !fleet) return;
  const { name } = current;
  const nodes = fleet.nodes.filter((node) => node.group === name);
  keepShortenedBanners(name);
  if (!details.data) {
    const { error } = details;
    const text = error?.status === 404 ? "There is no group with this name." : error?.message;
    render(page, heading(name, nodes), text && h("p.empty", text));
    return;
  }
  // The group's own route has neither the problems of the whole fleet nor those of other replicas.
  const isInherited = ({ group_count, groups, replica }) =>
    group_count === 0 || (replica !== null && groups.includes(name));
  const group = {
    name,
    nodes: nodes.filter(({ state }) => state !== "disconnected"),
    disconnected: nodes.filter(({ state }) => state === "disconnected"),
    isComplete:
      fleet.nodes.length === fleet.summary.nodes && !fleet.replicas.some(({ error }) => error),
    problems: [...details.data.problems, ...fleet.problems.filter(isInherited)],
    hasAdvisories: details.data.advisories.listed.length > 0,
    history: historyOf(name),
    steering: steeringOf(name),
  };
  const notes = fleet.notes.filter(({ groups }) => groups.includes(name));
  render(
    page,
    heading(name, nodes),
    statusCards(group),
    notes.map((note) => h("p.note", capitalize(noteText(note)))),
    timeline(group, current),
    findingsSection(
      "Settings without effect",
      "nodes accept them, but they do not work",
      details.data.advisories,
    ),
    findingsSection("Findings", "in the newest checked model", details.data.findings),
    tabs(current),
  );
  for (const field of page.querySelectorAll("[data-value]")) {
    if (field.value !== field.dataset.value) field.value = field.dataset.value;
  }
}

/**
 * A note or problem lists only its first groups. If it may apply to this group too, the fleet's banner stays visible.
 * @param {string} name
 */
function keepShortenedBanners(name) {
  const mayApply = ({ groups, group_count }) =>
    group_count > groups.length && !groups.includes(name);
  const remoteProblems = fleet.problems.filter(({ replica }) => replica !== null);
  document.getElementById("problems").classList.toggle("may-apply", remoteProblems.some(mayApply));
  document.getElementById("notes").classList.toggle("may-apply", fleet.notes.some(mayApply));
}

/** The name, and a link to the nodes in each state. */
function heading(group, nodes) {
  const counts = new Map();
  for (const { shown } of nodes) counts.set(shown, (counts.get(shown) ?? 0) + 1);
  const links = [...counts].map(([state, n]) => {
    // After a cancelled rollout, nodes that keep the change also have the role `rolled_back`.
    const isPartial = state === "rolled_back" && nodesOnOthers(historyOf(group)) > 0;
    // During a denial, the last publication is not the latest change.
    const word = state === "latest" || isPartial ? "ACKed" : STATES.get(state);
    return h(`a.state.${state}`, { href: address.link({ group, state }) }, `${word}: ${number(n)}`);
  });
  return h(
    "header",
    h("h1", h("a", { href: address.link({ view: "groups" }) }, "Groups"), " ", group),
    nodes.length > 0 &&
      h("p", h("a", { href: address.link({ group }) }, count(nodes.length, "node")), links),
  );
}

function tabs(current) {
  // A link to two publications needs no `tab`.
  const wanted = current.tab || ((current.from || current.to) && "publications");
  const open = TABS.find(({ id }) => id === wanted) ?? TABS[0];
  const link = ({ id, title }) =>
    h(
      "a",
      { href: address.link({ ...current, tab: id }), "aria-current": id === open.id && "page" },
      title,
    );
  return h(
    "section.tabs.panel",
    { "data-key": "tabs" },
    h("nav", { "aria-label": "Details" }, TABS.map(link)),
    h("div", { "data-key": open.id }, open.content(current)),
  );
}

function resourceTree({ text }) {
  const { resources } = details.data;
  return [
    h("input", {
      type: "search",
      name: "text",
      "data-value": text,
      placeholder: `Search ${count(resources.length, "resource")}`,
      "aria-label": "Find a resource",
      spellcheck: "false",
    }),
    tree(resources, text),
  ];
}
