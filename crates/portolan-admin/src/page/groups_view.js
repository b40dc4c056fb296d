// The list of node groups.

import * as address from "./address.js";
import { h, render } from "./dom.js";
import { hasLatest } from "./fleet.js";
import { List } from "./list.js";
import { Document } from "./service.js";
import { count, number, shorten, since } from "./text.js";

const form = document.getElementById("group-filter");
const groups = new Document(draw);
let late = new Map();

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
export function showGroups(nodes, current, isNew) {
  if (current.view !== "groups") return;
  late = new Map();
  for (const node of nodes) {
    if (!hasLatest(node) && node.state !== "disconnected") late.set(node.group, (late.get(node.group) ?? 0) + 1);
  }
  if (isNew || !groups.path) groups.load("api/v1/groups");
  draw();
}

function draw() {
  const { view, text } = address.read();
  if (view !== "groups") return;
  if (form.elements.text.value !== text) form.elements.text.value = text;
  const all = groups.data?.groups ?? [];
  const wanted = text.toLowerCase();
  const selected = all
    .filter(({ name, label, problem }) =>
      [name, label, problem].join("\n").toLowerCase().includes(wanted),
    )
    .sort(
      (a, b) =>
        Boolean(b.problem) - Boolean(a.problem) ||
        (late.get(b.name) ?? 0) - (late.get(a.name) ?? 0) ||
        (a.name < b.name ? -1 : 1),
    );
  const message = groups.error
    ? `The groups cannot be loaded: ${groups.error.message}`
    : groups.data &&
      (text
        ? `${number(selected.length)} of ${count(all.length, "group")}`
        : count(all.length, "group"));
  render(form.querySelector("output"), message);
  list.show(selected);
}

function groupRow(group) {
  const behind = late.get(group.name) ?? 0;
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
        shorten(group.name),
      ),
    ),
    h(
      "span",
      { role: "gridcell", class: group.problem ? "nacking" : behind ? "behind" : "" },
      group.problem ?? `${number(group.nodes - behind)} of ${number(group.nodes)}`,
    ),
    h("span.publication", { role: "gridcell" }, group.publication),
    h("span.label", { role: "gridcell", title: group.label }, group.label),
    h("span.resources", { role: "gridcell" }, number(group.resources)),
    h("span.since", { role: "gridcell" }, since(group.published_at)),
  ]);
}
