// One group, in the order of an operator's questions: its status, its changes, and then tabs for a closer look.

import * as address from "./address.js";
import { isLoading, placeholder, read } from "./documents.js";
import { h, render } from "./dom.js";
import { explainSection, listenToExplain } from "./explain.js";
import { STATES } from "./fleet.js";
import { listenToFolds } from "./fold.js";
import { historyPath, nodesOnOthers } from "./history.js";
import { findingsSection, noteText } from "./problems.js";
import { publicationList } from "./publications.js";
import { statusCards } from "./status_cards.js";
import { timeline } from "./timeline.js";
import { capitalize, count, number } from "./text.js";
import { tree } from "./tree.js";

const TABS = [
  { id: "resources", title: "Resources", content: resourceTree },
  { id: "explain", title: "Explain a request", content: ({ name }) => explainSection(name) },
  {
    id: "publications",
    title: "Publications",
    content: (current, { publications }) => publicationList(publications, current),
  },
];

const page = document.getElementById("group");

page.addEventListener("input", ({ target }) => {
  if (target.matches("[data-value]"))
    address.replace({ ...address.read(), [target.name]: target.value });
});

// The cards can fill the screen, and their links to a change would then have no visible effect.
page.addEventListener("click", ({ target }) => {
  if (target.closest(".card a[href*='view=group']"))
    page.querySelector(".timeline")?.scrollIntoView({ block: "nearest" });
});

/** Calls `draw` after an action of the reader that does not change the address. */
export function listenToGroup(draw) {
  listenToFolds(page, draw);
  listenToExplain(page, draw);
}

/** Shows the group of the address. */
export function showGroup(fleet, current) {
  if (current.view !== "group") return;
  const { name } = current;
  const nodes = fleet.nodes.filter((node) => node.group === name);
  keepShortenedBanners(fleet, name);
  const details = read(`api/v1/groups/${encodeURIComponent(name)}`);
  const history = read(historyPath(name));
  const isSteered = history.data?.steered;
  const steering = read(isSteered ? `api/v1/steering/${encodeURIComponent(name)}` : null);
  // Without the history and the steering, the cards could miss a rollout.
  if (!details.data || isLoading(history) || (isSteered && isLoading(steering))) {
    const isUnknown = details.error?.status === 404;
    const text = isUnknown ? unknownGroup(nodes) : placeholder("The group", details);
    render(page, heading(name, nodes, null), h("p.empty", text));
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
    history: history.data,
    steering: steering.data,
    publications: details.data.publications.map(({ number }) => number),
    knownSince: fleet.knownSince,
  };
  const notes = fleet.notes.filter(({ groups }) => groups.includes(name));
  render(
    page,
    heading(name, nodes, history.data),
    statusCards(group),
    notes.map((note) => h("p.note", capitalize(noteText(note)))),
    timeline(group, current),
    findingsSection(
      "Settings without effect",
      "nodes accept them, but they do not work",
      details.data.advisories,
    ),
    findingsSection("Findings", "in the newest checked model", details.data.findings),
    tabs(current, details.data),
  );
  for (const field of page.querySelectorAll("[data-value]")) {
    if (field.value !== field.dataset.value) field.value = field.dataset.value;
  }
}

const unknownGroup = (nodes) =>
  nodes.length === 0
    ? "There is no group with this name."
    : "This replica has no configuration for this group.";

/**
 * A note or problem lists only its first groups. If it may apply to this group too, the fleet's banner stays visible.
 */
function keepShortenedBanners(fleet, name) {
  const mayApply = ({ groups, group_count }) =>
    group_count > groups.length && !groups.includes(name);
  const remoteProblems = fleet.problems.filter(({ replica }) => replica !== null);
  document.getElementById("problems").classList.toggle("may-apply", remoteProblems.some(mayApply));
  document.getElementById("notes").classList.toggle("may-apply", fleet.notes.some(mayApply));
}

/** The name, and a link to the nodes in each state. */
function heading(group, nodes, history) {
  const counts = new Map();
  for (const { shown } of nodes) counts.set(shown, (counts.get(shown) ?? 0) + 1);
  const links = [...counts].map(([state, n]) => {
    // After a cancelled rollout, nodes that keep the change also have the role `rolled_back`.
    const isPartial = state === "rolled_back" && nodesOnOthers(history) > 0;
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

function tabs(current, details) {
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
    h("div", { "data-key": open.id }, open.content(current, details)),
  );
}

function resourceTree({ text }, { resources }) {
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
