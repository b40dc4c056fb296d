// One group: its history, its publications, the difference between two of them, and the resources of the current one.

import * as address from "./address.js";
import { showChange } from "./change.js";
import { h, render } from "./dom.js";
import { explainSection, followExplain } from "./explain.js";
import { hasLatest } from "./fleet.js";
import { listenToFolds } from "./fold.js";
import { followHistory, historySection } from "./history.js";
import { problemSections } from "./problems.js";
import { Document } from "./service.js";
import { followSteering, steeringSections } from "./steering.js";
import { count, number, since } from "./text.js";
import { tree } from "./tree.js";

/** Changes that the page lists, and the number up to which it shows their lines at once. */
const MAX_CHANGES = 300;
const MAX_OPEN = 10;

const page = document.getElementById("group");
const group = new Document(draw);
const difference = new Document(draw);
let nodes = [];

page.addEventListener("change", ({ target }) => {
  if (target.type === "radio") address.replace({ ...address.read(), [target.name]: target.value });
});
page.addEventListener("input", ({ target }) => {
  if (target.type === "search") address.replace({ ...address.read(), text: target.value });
});

listenToFolds(page, draw);
followSteering(draw);
followHistory(draw);
followExplain(page, draw);

/** Shows the group of the address. `isNew` fetches it again. */
export function showGroup(fleet, current, isNew) {
  if (current.view !== "group") return;
  nodes = fleet.filter((node) => node.group === current.name);
  const path = `api/v1/groups/${encodeURIComponent(current.name)}`;
  if (path !== group.path || isNew) group.load(path);
  draw();
}

/** The two publications to compare: those of the address, or else the current and the previous one. */
function compared(publications, { from, to }) {
  const numbers = publications.map(({ number }) => String(number));
  return {
    from: numbers.includes(from) ? from : numbers[1],
    to: numbers.includes(to) ? to : numbers[0],
  };
}

function draw() {
  const current = address.read();
  if (current.view !== "group") return;
  const latest = nodes.filter(hasLatest).length;
  const isHeld = group.data?.problems.some((problem) => !problem.warning);
  const heading = h(
    "header",
    h("h2.name", current.name),
    h(
      "a",
      { href: address.link({ group: current.name }) },
      `${number(latest)} of ${number(nodes.length)} on the ${isHeld ? "last publication" : "latest"}`,
    ),
  );
  if (!group.data) {
    const text =
      group.error?.status === 404 ? "There is no group with this name." : group.error?.message;
    render(page, heading, text && h("p.empty", text));
    return;
  }
  const { publications, resources } = group.data;
  const { from, to } = compared(publications, current);
  const path = from && to ? `${group.path}/diff?from=${from}&to=${to}` : null;
  if (path !== difference.path) difference.load(path);
  render(
    page,
    heading,
    problemSections(group.data),
    explainSection(current.name),
    historySection(current),
    steeringSections(current.name),
    h(
      "div.halves",
      h(
        "div",
        h(
          "section",
          h("h3", "Publications"),
          publicationTable(publications, current.name, from, to),
        ),
        path && h("section", h("h3", `From ${from} to ${to}`), differences()),
      ),
      h(
        "section.snapshot",
        h("h3", "Resources", h("small", count(resources.length, "resource"))),
        h("input", {
          type: "search",
          placeholder: "Find a resource",
          "aria-label": "Find a resource",
          spellcheck: "false",
        }),
        tree(resources, current.text),
      ),
    ),
  );
  const search = page.querySelector("input[type=search]");
  if (search.value !== current.text) search.value = current.text;
  for (const radio of page.querySelectorAll(".publications input")) {
    radio.checked = radio.value === (radio.name === "from" ? from : to);
  }
  for (const radio of page.querySelectorAll(".history [data-chosen]")) radio.checked = true;
}

function publicationTable(publications, name, from, to) {
  const choice = (side, number) =>
    h("input", {
      type: "radio",
      name: side,
      value: number,
      "aria-label": `Compare ${side} publication ${number}`,
    });
  return h(
    "table.publications",
    h(
      "thead",
      h(
        "tr",
        ["From", "To", "Publication", "Nodes", "Changes", "Age"].map((title) => h("th", title)),
      ),
    ),
    h(
      "tbody",
      publications.map(({ number: n, published_at, label, acked_by, changes }) =>
        h(
          "tr",
          { "data-key": n, class: String(n) === from || String(n) === to ? "chosen" : null },
          h("td", choice("from", n)),
          h("td", choice("to", n)),
          h("td", h("b", n), label && [" ", label]),
          h(
            "td",
            acked_by > 0
              ? h("a", { href: address.link({ group: name, publication: n }) }, number(acked_by))
              : "0",
          ),
          h("td", changes && changeCounts(changes)),
          h("td", since(published_at)),
        ),
      ),
    ),
  );
}

const changeCounts = ({ added, changed, removed }) =>
  [
    [added, "added"],
    [changed, "changed"],
    [removed, "removed"],
  ]
    .filter(([n]) => n > 0)
    .map(([n, word]) => `${number(n)} ${word}`)
    .join(", ") || "none";

function differences() {
  if (difference.error)
    return h("p.empty", `The difference cannot be loaded: ${difference.error.message}`);
  if (!difference.data) return [];
  const { changes } = difference.data;
  if (changes.length === 0) return h("p.empty", "These publications have the same resources.");
  const rest = changes.length - MAX_CHANGES;
  return [
    changes
      .slice(0, MAX_CHANGES)
      .map((entry) => showChange(entry, entry.change === "changed" && changes.length <= MAX_OPEN)),
    rest > 0 &&
      h("p.empty", `${count(rest, "more change")}, in `, h("a", { href: difference.path }, "JSON")),
  ];
}
