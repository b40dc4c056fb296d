// The last publications of a group, and the lines that differ between two of them.

import * as address from "./address.js";
import { showChange } from "./change.js";
import { placeholder, readCostly } from "./documents.js";
import { h } from "./dom.js";
import { ago, count, number } from "./text.js";

/**
 * @typedef {object} Publication
 * @property {number} number
 * @property {string} published_at
 * @property {string | null} label
 * @property {boolean} current
 * @property {number} acked_by
 * @property {Record<string, number> | null} changes
 */

/** Changes that the page lists, and the number up to which their lines start open. */
const MAX_CHANGES = 300;
const MAX_OPEN = 10;

/**
 * Compares the publications in the address, or else the last two.
 * @param {Publication[]} publications
 * @param {Record<string, string>} current
 */
export function publicationList(publications, current) {
  const numbers = publications.map(({ number }) => String(number));
  const from = numbers.includes(current.from) ? current.from : numbers[1];
  const to = numbers.includes(current.to) ? current.to : numbers[0];
  const group = encodeURIComponent(current.name);
  const path = from && to ? `api/v1/groups/${group}/diff?from=${from}&to=${to}` : null;
  /** @type {(name: string, value: string) => HTMLElement} */
  const menu = (name, value) =>
    h(
      "select",
      { name, "data-value": value, "aria-label": `Compare ${name} publication` },
      numbers.map((number) => h("option", number)),
    );
  return [
    h("p.empty", "The last snapshots of this replica, including changes to endpoints and secrets."),
    h(
      "ul.publications",
      publications.map((publication) => row(publication, current.name)),
    ),
    path && [h("p", "Compare ", menu("from", from), " with ", menu("to", to)), h("div", changes(path))],
  ];
}

/**
 * @param {Publication} publication
 * @param {string} group
 */
function row({ number: publication, published_at, label, current, acked_by, changes }, group) {
  const counts = Object.entries(changes ?? {}).filter(([, n]) => n > 0);
  const facts = [
    label,
    ago(published_at),
    counts.map(([verb, n]) => `${number(n)} ${verb}`).join(", "),
    // For an earlier publication, the count includes nodes that NACKed it and ACKed a later one.
    current &&
      acked_by > 0 &&
      h("a", { href: address.link({ group, publication }) }, `ACKed by ${count(acked_by, "node")}`),
  ];
  return h(
    "li",
    h("b", `Publication ${publication}`),
    facts.filter(Boolean).map((fact) => [" · ", fact]),
  );
}

/** @param {string} path */
function changes(path) {
  const difference = readCostly(path);
  /** @type {{ changes: { change: string }[] } | null} */
  const data = difference.data;
  if (!data) return h("p.empty", placeholder("The difference", difference));
  if (data.changes.length === 0) return h("p.empty", "These publications have the same resources.");
  const areFew = data.changes.length <= MAX_OPEN;
  const rest = data.changes.length - MAX_CHANGES;
  return [
    data.changes
      .slice(0, MAX_CHANGES)
      .map((entry) => showChange(entry, areFew && entry.change === "changed")),
    rest > 0 &&
      h("p.empty", `${count(rest, "more change")}, in `, h("a", { href: path }, "JSON")),
  ];
}
