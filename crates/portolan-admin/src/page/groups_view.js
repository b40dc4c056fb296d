// The list of node groups.

import * as address from "./address.js";
import { placeholder, read } from "./documents.js";
import { h, render } from "./dom.js";
import { hasLatest } from "./fleet.js";
import { List } from "./list.js";
import { count, number, shorten, since } from "./text.js";

const form = document.getElementById("group-filter");

const list = new List(document.getElementById("group-list"), {
  key: (group) => group.name,
  row: groupRow,
  open: (group) => address.open({ view: "group", name: group.name }),
});

form.addEventListener("input", ({ target }) =>
  address.replace({ view: "groups", text: target.value }),
);
form.addEventListener("submit", (event) => event.preventDefault());

/** Shows all groups, first those with a problem, then those with the most nodes that are not on the latest. */
export function showGroups(fleet, { view, text }) {
  if (view !== "groups") return;
  if (form.elements.text.value !== text) form.elements.text.value = text;
  const groups = read("api/v1/groups");
  const all = withCounts(groups.data?.groups ?? [], fleet);
  const wanted = text.toLowerCase();
  const selected = all
    .filter(({ name, label, problem }) =>
      [name, label, problem].join("\n").toLowerCase().includes(wanted),
    )
    .sort(
      (a, b) =>
        Boolean(b.problem) - Boolean(a.problem) ||
        b.late - a.late ||
        (a.name < b.name ? -1 : 1),
    );
  const total = count(all.length, "group");
  const matches = text ? `${number(selected.length)} of ${total}` : total;
  render(form.querySelector("output"), groups.data ? matches : placeholder("The groups", groups));
  list.show(selected);
}

/** Both numbers of a group come from the fleet's list, which has one age and the nodes of all replicas. */
function withCounts(groups, { nodes, summary }) {
  const counts = new Map(groups.map(({ name }) => [name, { nodes: 0, late: 0 }]));
  for (const node of nodes) {
    const counted = counts.get(node.group);
    if (!counted || node.shown === "disconnected") continue;
    counted.nodes += 1;
    if (!hasLatest(node)) counted.late += 1;
  }
  // The list of a very large fleet omits the least urgent nodes, which only the group's own number includes.
  const isShortened = nodes.length < summary.nodes;
  return groups.map((group) => {
    const { nodes, late } = counts.get(group.name);
    return { ...group, late, nodes: isShortened ? Math.max(nodes, group.nodes) : nodes };
  });
}

function groupRow(group) {
  return h("div.row", { role: "row" }, [
    h(
      "span.name",
      { role: "gridcell" },
      h(
        "a",
        {
          href: address.link({ view: "group", name: group.name }),
          tabindex: -1,
          title: group.name,
        },
        shorten(group.name) || '""',
      ),
    ),
    h(
      "span",
      { role: "gridcell", class: group.problem ? "nacking" : group.late ? "behind" : "" },
      group.problem ?? `${number(group.nodes - group.late)} of ${number(group.nodes)}`,
    ),
    h("span.publication", { role: "gridcell" }, group.publication),
    h("span.label", { role: "gridcell", title: group.label }, group.label),
    h("span.resources", { role: "gridcell" }, number(group.resources)),
    h("span.since", { role: "gridcell" }, since(group.published_at)),
  ]);
}
