// The reasons why nodes do not get the newest model, and the findings of the checks in a group.

import * as address from "./address.js";
import { action } from "./commands.js";
import { h, render } from "./dom.js";
import { badge, breakable, capitalize, count, number, plainCancellation, since } from "./text.js";

/**
 * @typedef {object} Problem All problems with one cause, see `problems` in `api/v1/fleet`.
 * @property {string} cause
 * @property {string} title
 * @property {boolean} warning
 * @property {string | null} source
 * @property {string[]} groups
 * @property {number} group_count
 * @property {string} reason
 * @property {{ name: string, reason: string }[]} other_reasons
 * @property {string} since
 * @property {number} [publication]
 * @property {string | null} deletion
 * @property {boolean | null} frozen
 * @property {string[]} withheld
 * @property {number} withheld_count
 * @property {string} next_step
 * @property {Remedy[]} commands
 * @property {string | null} replica
 */

/** @typedef {{ command: string, group: string | null, id: string | null }} Remedy */

/**
 * @typedef {object} Finding
 * @property {string} severity
 * @property {string} text
 * @property {string | null} remedy
 * @property {boolean} denies
 */

/** The number of groups that a line names. */
const MAX_GROUPS = 5;

/** A release would send the last valid source, which still has the fault. */
export const CORRECT_FIRST = "Correct the source first. Then release the rollback.";

const DENIALS = [
  "source_invalid",
  "translator_failed",
  "malformed",
  "mass_deletion",
  "endpoint_loss",
  "inconsistent",
  "gate_denied",
];

/**
 * Shows one line for each cause below the headline.
 * @param {Problem[]} problems
 */
export function showProblems(problems) {
  const list = /** @type {HTMLElement} */ (document.getElementById("problems"));
  list.hidden = problems.length === 0;
  // The list scrolls, so a warning must not push a problem out of sight.
  const sorted = [...problems].sort((a, b) => Number(a.warning) - Number(b.warning));
  render(list, sorted.map((problem) => line(problem, problems)));
}

/**
 * Shows what an ACK does not cover, such as connections that drain.
 * @param {{ text: string, groups: string[], group_count: number, until: string | null }[]} notes
 */
export function showNotes(notes) {
  const list = /** @type {HTMLElement} */ (document.getElementById("notes"));
  list.hidden = notes.length === 0;
  const entries = notes.map(({ text, groups, group_count, until }) => {
    const named = groups.slice(0, MAX_GROUPS);
    const more = group_count - named.length;
    return h(
      "li",
      { "data-key": text },
      "Note",
      named.length > 0 && ` for ${named.join(", ")}`,
      more > 0 && ` and ${count(more, "more group")}`,
      `: ${noteText({ text, until })}`,
    );
  });
  render(list, entries);
}

/**
 * The start of the headline, or `null` if nothing is held back.
 * @param {Problem[]} problems
 */
export function problemsHeadline(problems) {
  const [first, ...others] = new Set(problems.filter((p) => !p.warning).map((p) => p.title));
  if (!first) return null;
  return others.length > 0 ? `${first}, and ${count(others.length, "more problem")}` : first;
}

/**
 * A warning beside which neither the fleet nor a group may look healthy.
 * @param {Problem} problem
 */
export const failsRequests = ({ cause }) => cause === "no_endpoints";

/**
 * Whether a problem can be older than its `since`.
 * @param {Problem} problem
 */
export const hasUnknownStart = (problem) => failsRequests(problem) && problem.publication === undefined;

/** @param {{ text: string, until: string | null }} note */
export const noteText = ({ text, until }) =>
  until === null ? `${text}.` : `${text}, until about ${timeOfDay(until)}.`;

/** @param {string} iso */
const timeOfDay = (iso) => new Date(iso).toLocaleTimeString([], { timeZoneName: "short" });

/**
 * Whether a problem has stopped a whole change before its publication. `frozen` is `null` if other changes still pass.
 * @param {Problem} problem
 */
export const isDenial = ({ cause, frozen, replica }) =>
  DENIALS.includes(cause) && frozen !== null && replica === null;

/**
 * The findings or the advisories of one group.
 * @param {string} title
 * @param {string} subtitle
 * @param {{ listed: Finding[], omitted: number }} findings
 */
export function findingsSection(title, subtitle, { listed, omitted }) {
  if (listed.length === 0) return null;
  return h(
    "section",
    { "data-key": title },
    h("h2", title, h("small", subtitle)),
    h(
      "ul.findings.panel",
      listed.map(finding),
      omitted > 0 && h("li.empty", `${number(omitted)} more`),
    ),
  );
}

/**
 * Whether a problem offers the release of a group whose source may be denied.
 * @param {Problem} problem
 * @param {Problem[]} problems
 */
function isReleaseEarly({ commands, groups }, problems) {
  if (!commands.some(({ command }) => command === "release")) return false;
  /** @param {Problem} denial */
  const mayApply = (denial) =>
    denial.group_count === 0 ||
    denial.group_count > denial.groups.length ||
    denial.groups.some((name) => groups.includes(name));
  return problems.filter(isDenial).some(mayApply);
}

/**
 * @param {Problem} problem
 * @param {Problem[]} problems
 */
function line(problem, problems) {
  const { cause, source, replica, deletion } = problem;
  const hasOneDeletion = deletion !== null && problem.group_count === 1;
  return h(
    problem.warning ? "li.warning" : "li",
    { "data-key": JSON.stringify([cause, source, replica, problem.group_count > 0]) },
    h(
      "p",
      h("b", problem.title),
      replica !== null && [" on ", h("span.name", replica)],
      place(problem),
      " for ",
      hasUnknownStart(problem) && "at least ",
      since(problem.since),
      ": ",
      h("span.reason", breakable(plainCancellation(problem.reason))),
    ),
    problem.other_reasons.map(({ name, reason }) =>
      h("p", name && [h("span.name", name), ": "], h("span.reason", reason)),
    ),
    h(
      "p.next",
      endpoints(problem),
      problem.next_step,
      hasOneDeletion && [" The id of the deletion is ", h("code", deletion), "."],
    ),
    replica === null && isReleaseEarly(problem, problems) && h("p", h("strong", CORRECT_FIRST)),
    replica === null && problem.commands.map(remedy),
  );
}

/** @param {Remedy} entry */
export function remedy({ command, group, id }) {
  if (group === null) return action(command, { all: true });
  return action(command, id === null ? {} : { id }, group);
}

/** @param {Problem} problem */
function place({ source, groups, group_count }) {
  if (source !== null && group_count === 0) return [" (", h("span.name", source), ", all groups)"];
  const shown = groups.slice(0, MAX_GROUPS);
  const rest = group_count - shown.length;
  return [
    shown.map((name, index) => [
      index === 0 ? " in " : ", ",
      h("a.name", { href: address.link({ view: "group", name }) }, name),
    ]),
    rest > 0 && ` and ${count(rest, "more group")}`,
  ];
}

/** @param {Problem} problem */
export function endpoints({ frozen, reason, withheld, withheld_count }) {
  if (frozen === null) return null;
  // `portolan serve` gives this reason while a file does not parse.
  const certificatesPass = reason.includes("only renewed certificates from the other files pass");
  if (frozen && certificatesPass) return h("strong", "Endpoints and trust bundles are frozen too. ");
  if (frozen) return h("strong", "Endpoints and secrets are frozen too. ");
  if (withheld_count === 0) return "Endpoints and secrets still follow the model. ";
  const names = [...withheld, ...(withheld_count > withheld.length ? ["…"] : [])].join(", ");
  return [
    "Endpoints and secrets still follow the model, ",
    h("strong", `except for ${number(withheld_count)} (${names}). `),
  ];
}

/** @param {Finding} entry */
function finding({ severity, text, remedy, denies }) {
  const tone = { error: "bad", warning: "warn" }[severity] ?? "plain";
  return h(
    "li",
    denies ? badge("bad", "Denied") : badge(tone, capitalize(severity)),
    h("div", breakable(text), remedy !== null && h("p.empty", `${capitalize(remedy)}.`)),
  );
}
