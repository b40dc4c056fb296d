// The head of the page: the summary of the fleet, and whether the control plane answers.

import * as address from "./address.js";
import { h, render } from "./dom.js";
import { failsRequests, problemsHeadline } from "./problems.js";
import { count, duration, number, unknownNodes } from "./text.js";

const headline = document.getElementById("headline");
const connection = document.getElementById("connection");

/** The arguments of the last `showHeadline`. */
let shown = null;
let hasRollout = false;
/** The title of the tab while the page is live. */
let liveTitle = "Fleet";

/** Tells the headline whether a rollout withholds the newest model from some nodes. */
export function noteRollout(isInProgress) {
  if (hasRollout === isInProgress) return;
  hasRollout = isInProgress;
  if (shown) showHeadline(...shown);
}

/**
 * Shows how many connected nodes are in each state, as one sentence. Its parts are filters. While a problem or a rollout holds changes
 * back, the sentence starts with it, because the last publication is then not the latest model.
 */
export function showHeadline(summary, problems, unreachable) {
  shown = [summary, problems, unreachable];
  const nodes = Object.values(summary).reduce((sum, n) => sum + n, 0) - summary.disconnected;
  const problem = problemsHeadline(problems);
  const failure = problem ? null : problems.find(failsRequests)?.title;
  const rollout = hasRollout ? "A rollout is in progress" : null;
  const gap = unreachable > 0 ? `${count(unreachable, "replica")} unreachable` : null;
  const part = (state, text) =>
    summary[state] > 0 && h(`a.${state}`, { href: address.link({ state }) }, text);
  const more = nodes > 0 ? "more " : "";
  const disconnected = part("disconnected", `${number(summary.disconnected)} ${more}disconnected`);
  if (summary.latest === nodes && !problem && !failure && !rollout && !gap) {
    render(headline, allOnLatest(nodes), disconnected && ["; ", disconnected]);
    liveTitle = nodes === 0 ? "Fleet: no nodes" : "Fleet: all on the latest";
    return;
  }
  const latest = problem ? "on the last publication" : "on the latest";
  const isSteered = summary.canary + summary.earlier > 0;
  const parts = [
    problem && h("span.nacking", problem),
    failure && h("span.behind", failure),
    rollout,
    nodes === 0 && "no nodes are connected",
    nodes > 0 &&
      (summary.latest > 0 || !isSteered) &&
      h(
        "a",
        { href: address.link({ state: "latest" }) },
        `${number(summary.latest)} of ${number(nodes)} ${latest}`,
      ),
    part("canary", `${number(summary.canary)} on a new configuration`),
    summary.earlier > 0 && `${number(summary.earlier)} on an earlier configuration`,
    part("nacking", `${number(summary.nacking)} NACK`),
    part("behind", `${number(summary.behind)} behind for more than 30 s`),
    part("left", `${number(summary.left)} left without a change`),
    part("updating", `${number(summary.updating)} updating`),
    disconnected,
    gap && h("span.nacking", gap),
  ];
  render(
    headline,
    parts.filter(Boolean).map((each, index) => [index > 0 && "; ", each]),
  );
  const hasOnlyGap = summary.latest === nodes && !failure && !rollout;
  liveTitle = problem ?? (hasOnlyGap ? gap : headline.textContent);
}

function allOnLatest(nodes) {
  if (nodes === 0) return "No nodes are connected";
  if (nodes === 1) return "The only node is on the latest";
  return `All ${count(nodes, "node")} are on the latest`;
}

/** Shows that the list can lack nodes, while the control plane is young. */
export function showStart(knownSince) {
  const line = document.getElementById("start");
  line.hidden = knownSince === null;
  render(line, knownSince && unknownNodes(knownSince));
}

/** Shows the replicas, if there are several. Each reachable one is a filter that a second click removes. */
export function showReplicas(replicas, current) {
  const list = document.getElementById("replicas");
  list.hidden = replicas.length < 2;
  const entry = ({ name, nodes, error }) => {
    if (error) {
      const text = " is unreachable, so its nodes are missing: ";
      return h("li.nacking", h("b", name), text, error);
    }
    const isChosen = current.replica === name;
    const href = address.link({ replica: isChosen ? "" : name });
    const attributes = { href, "aria-current": isChosen && "true" };
    return h("li", h("a", attributes, h("b", name), ` ${count(nodes, "node")}`));
  };
  render(list, replicas.map(entry));
}

/** Shows that the data is live, or why it is not. The tab's title describes the fleet only while the page follows it. */
export function showConnection({ nodes, replica }, { state, error, confirmedAt, maxAge }) {
  document.body.classList.toggle("is-live", state === "live");
  document.body.classList.toggle("is-away", Boolean(error));
  const set = (title, ...text) => {
    if (document.title !== title) document.title = title;
    render(connection, text);
  };
  if (state === "live") {
    const age = maxAge > 1 ? `, up to ${maxAge} s old` : "";
    set(liveTitle, `Live${replica ? ` from ${replica}` : ""}${age}`);
  } else if (state === "paused") {
    set("Fleet: paused while hidden", "Paused");
  } else if (state === "connecting") {
    set("Fleet: connecting", "Connecting…");
  } else if (state === "incomplete") {
    const cause = h("strong", `A part of this view cannot be updated: ${error.message}.`);
    set(liveTitle, cause, " The page keeps trying.");
  } else {
    const [cause, advice] = explain(error);
    const age = confirmedAt && ` This is the state of ${duration(Date.now() - confirmedAt)} ago.`;
    set(cause, h("strong", `${cause}.`), age, ` ${advice}`);
    if (!nodes) render(headline, "The fleet is not known yet");
  }
}

/** The cause of an outage, and the next step. */
function explain({ status, message, isFromService }) {
  if (status === 401) {
    const advice = "To sign in, reload this page, and enter the token as the password of any user.";
    return ["The token is wrong", advice];
  }
  if (status === 403) return ["Access is denied", `The reason is: ${message}.`];
  if (isFromService) return ["The control plane reports an error", `The page keeps trying: ${message}.`];
  const ofProxy = status === 0 ? "" : `Another server responds with ${message}. `;
  return ["The control plane does not answer", `${ofProxy}The page keeps trying.`];
}
