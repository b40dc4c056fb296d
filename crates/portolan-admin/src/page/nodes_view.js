// The list of nodes with the reasons and filters above it.

import * as address from "./address.js";
import { connectHint } from "./commands.js";
import { h, render } from "./dom.js";
import { STATES, select, sharedReasons } from "./fleet.js";
import { List } from "./list.js";
import { splitNack } from "./nack_text.js";
import { count, number, shorten, since } from "./text.js";

const FILTERS = ["text", "state", "replica", "group", "type", "publication"];
const MAX_REASONS = 3;
/** More options than this are of no use in a menu. The filter by text also finds groups. */
const MAX_GROUPS = 300;

const page = document.getElementById("nodes");
const form = document.getElementById("filters");

const list = new List(document.getElementById("node-list"), {
  key: (node) => node.id,
  row: nodeRow,
  open: (node) => address.open({ ...address.read(), node: node.id }),
  moved: followMark,
});

/** The node that the address had when the list was last drawn. */
let shownNode = "";
let pendingFollow;

/** If a node is open, opens the marked one instead, after the reader has stopped moving. */
function followMark(node) {
  clearTimeout(pendingFollow);
  pendingFollow = setTimeout(() => {
    const current = address.read();
    if (current.node) address.replace({ ...current, node: node.id });
  }, 120);
}

form.addEventListener("input", ({ target }) => {
  const changed = { ...address.read(), [target.name]: target.value };
  if (target.name === "group") changed.publication = "";
  address.replace(changed);
});
form.addEventListener("submit", (event) => event.preventDefault());

/** A state as a symbol and a word. */
export const stateMark = (state) => h(`span.state.${state}`, STATES.get(state) ?? state);

/** Shows the nodes that match the filters of `current`. */
export function showNodes(nodes, current) {
  const selected = select(nodes, current);
  // Without a node hash of their own, groups have the names of their nodes.
  page.classList.toggle(
    "without-groups",
    nodes.every(({ id, group }) => group === id || group === ""),
  );
  showReasons(current.text ? select(nodes, { ...current, text: "" }) : selected, current);
  showFilters(nodes, selected, current);
  showEmpty(nodes, selected);
  list.show(selected, current.node !== shownNode ? current.node : null);
  shownNode = current.node;
}

function nodeRow(node) {
  const current = address.read();
  return h("div.row", { role: "row" }, [
    h("span", { role: "gridcell" }, stateMark(node.shown)),
    h(
      "span.name",
      { role: "gridcell" },
      h(
        "a",
        { href: address.link({ ...current, node: node.id }), tabindex: -1, title: node.id },
        shorten(node.id || "(no id)"),
      ),
    ),
    h("span.group", { role: "gridcell", title: node.group }, shorten(node.group)),
    h("span.reason", { role: "gridcell", title: node.reason }, reasonCell(node)),
    h("span.client", { role: "gridcell", title: node.client }, node.client),
    h("span.since", { role: "gridcell" }, since(node.since)),
  ]);
}

/** Without enough room, a NACK loses its context before its cause. */
function reasonCell({ state, reason }) {
  if (state !== "nacking") return reason;
  return h(
    "span.shortened",
    splitNack(reason).map((part) => h("span", part)),
  );
}

/** Shows the most frequent reasons. Each one is a filter that a second click removes. */
function showReasons(nodes, current) {
  render(
    document.getElementById("reasons"),
    sharedReasons(nodes)
      .slice(0, MAX_REASONS)
      .map(({ state, reason, nodes }) => {
        const isChosen = current.text === reason.slice(0, address.MAX_TEXT);
        const href = address.link({ ...current, text: isChosen ? "" : reason });
        return h(
          "li",
          { "data-key": reason },
          h(
            "a",
            { href, title: reason, "aria-current": isChosen && "true" },
            h("b", { class: state }, count(nodes, "node")),
            h("span", state === "nacking" ? splitNack(reason) : reason),
          ),
        );
      }),
  );
}

function showFilters(nodes, selected, current) {
  const states = new Set();
  const groups = new Set();
  const types = new Set();
  const publications = new Set();
  for (const node of nodes) {
    states.add(node.shown);
    groups.add(node.group);
    for (const type of node.late ?? []) types.add(type);
    if (node.group === current.group && node.publication) publications.add(node.publication);
  }

  if (form.elements.text.value !== current.text) form.elements.text.value = current.text;
  const sorted = (values) => [...values].sort().map((value) => [value, value]);
  const hasGroups = !page.classList.contains("without-groups");
  options(
    "state",
    "Any state",
    [...STATES].filter(([state]) => states.has(state)),
    current,
  );
  options("group", "Any group", hasGroups ? sorted(groups).slice(0, MAX_GROUPS) : [], current);
  options("type", "Any type", sorted(types), current);
  options(
    "publication",
    "Any publication",
    [...publications].sort((a, b) => b - a).map((n) => [n, `Publication ${n}`]),
    current,
  );

  const isFiltered = FILTERS.some((name) => current[name]);
  render(
    form.querySelector("output"),
    isFiltered && [
      `${number(selected.length)} of ${count(nodes.length, "node")} `,
      h("a", { href: address.link({ node: current.node }) }, "Clear filters"),
    ],
  );
}

/**
 * Fills a menu, or hides it if there is nothing to choose. The chosen value remains in it, even if no node has it any
 * more.
 */
function options(name, all, values, current) {
  const menu = form.elements[name];
  const chosen = current[name];
  const isMissing = chosen && !values.some(([value]) => String(value) === chosen);
  const choices = [["", all], ...(isMissing ? [[chosen, chosen]] : []), ...values];
  render(
    menu,
    choices.map(([value, text]) => h("option", { value }, text)),
  );
  menu.value = chosen;
  menu.hidden = !chosen && values.length < 2;
  menu.classList.toggle("chosen", chosen !== "");
}

function showEmpty(nodes, selected) {
  const empty = document.getElementById("no-nodes");
  form.hidden = nodes.length === 0;
  empty.hidden = selected.length > 0;
  list.element.hidden = selected.length === 0;
  if (nodes.length > 0) {
    render(empty, h("p", "No node matches these filters."));
  } else {
    render(empty, h("h3", "Connect a node"), connectHint("default"));
  }
}
