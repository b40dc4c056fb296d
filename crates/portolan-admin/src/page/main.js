// Starts the page: follows the fleet, and shows the view of the address.

import * as address from "./address.js";
import { drawWithDocuments } from "./documents.js";
import { prepare, sort, summarize } from "./fleet.js";
import { showConnection, showHeadline, showReplicas, showStart } from "./head.js";
import { listenToKeys } from "./keys.js";
import { showNodes } from "./nodes_view.js";
import { showNotes, showProblems } from "./problems.js";
import { follow, freshness } from "./service.js";
import { clock, updateTimes } from "./text.js";

/**
 * The last answer of the service. `nodes` is `null` before the first one. Of a very large fleet, the least urgent
 * nodes are omitted.
 */
const fleet = { nodes: null, summary: null, replica: "" };

/** The module with the other views, once it has loaded. */
let details = null;
let detailsImport = null;
let hasImportFailed = false;
let wasAway = false;

follow({
  async previewed(answer) {
    // Filters and other views need all nodes.
    if (location.hash) return;
    changed(answer);
    await afterNextFrame();
  },
  fleetChanged(answer) {
    // The preview does not set the clock, because it can come from the browser's cache.
    clock.set(answer.generated_at);
    changed(answer);
  },
  contentChanged: show,
  statusChanged: showStatus,
});

for (const event of ["hashchange", "popstate", "addresschange"]) {
  addEventListener(event, () => {
    repeatFailedImport();
    show();
  });
}
listenToKeys();
setInterval(tick, 1000);

function changed({ replica, other_replicas, summary, problems, notes, nodes, known_since }) {
  const elsewhere = other_replicas.reduce((sum, other) => sum + other.nodes, 0);
  const own = { name: replica ?? "this replica", nodes: summary.nodes - elsewhere };
  Object.assign(fleet, {
    nodes: sort(prepare(nodes, other_replicas.length > 0 ? own.name : ""), clock.now()),
    summary,
    problems,
    notes,
    knownSince: known_since ?? null,
    replica,
    replicas: [own, ...other_replicas],
  });
  show();
}

/** Updates durations, and the nodes that have been behind for too long by now. */
function tick() {
  if (document.hidden || !fleet.nodes) return;
  if (fleet.nodes.some((node) => node.state === "updating")) {
    sort(fleet.nodes, clock.now());
    show();
  }
  updateTimes();
  showStatus();
}

function show() {
  if (fleet.nodes) drawWithDocuments(showView);
  showStatus();
}

function showStatus() {
  const status = freshness();
  const isAway = status.state === "away";
  if (isAway) clock.stop();
  else clock.resume();
  if (wasAway && status.state === "live") repeatFailedImport();
  wasAway = isAway || (wasAway && status.state !== "live");
  showConnection(fleet, status);
}

/** The browser only repeats a failed import after a reload. */
function repeatFailedImport() {
  if (hasImportFailed && freshness().state === "live") location.reload();
}

/** Shows the view of the address. */
function showView() {
  const current = address.read();
  const unreachable = fleet.replicas.filter(({ error }) => error).length;
  showHeadline(summarize(fleet.nodes, fleet.summary), fleet.problems, unreachable);
  showProblems(fleet.problems);
  showNotes(fleet.notes);
  showStart(fleet.knownSince);
  showReplicas(fleet.replicas, current);
  for (const link of document.querySelectorAll("nav a[data-view]")) {
    link.setAttribute(
      "aria-current",
      link.dataset.view === (current.view && "groups") ? "page" : "false",
    );
  }
  document.body.dataset.view = current.view;
  for (const view of document.querySelectorAll("main")) {
    view.hidden = view.id !== (current.view || "nodes");
  }
  if (!current.view) showNodes(fleet.nodes, current);
  details?.showDetails(fleet, current);
  detailsImport ??= importDetails();
}

async function importDetails() {
  await afterNextFrame();
  try {
    details = await import("./details.js");
  } catch (error) {
    hasImportFailed = true;
    console.error(error);
    return;
  }
  details.redrawWith(show);
  show();
}

const afterNextFrame = () =>
  new Promise((resolve) => requestAnimationFrame(() => setTimeout(resolve)));
