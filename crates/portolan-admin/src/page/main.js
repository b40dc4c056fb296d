// Starts the page: follows the fleet, and shows the view of the address.

import * as address from "./address.js";
import { prepare, sort, summarize } from "./fleet.js";
import { showConnection, showHeadline, showReplicas } from "./head.js";
import { listenToKeys } from "./keys.js";
import { showNodes } from "./nodes_view.js";
import { showNotes, showProblems } from "./problems.js";
import { follow } from "./service.js";
import { clock, updateTimes } from "./text.js";

/**
 * The last answer of the service. `nodes` is `null` before the first one. Of a very large fleet, the least urgent
 * nodes are omitted.
 */
const fleet = { nodes: null, summary: null, replica: "", confirmedAt: Date.now(), error: null };

/** The promise of the module with the other views. */
let details = null;

follow({
  async previewed(answer) {
    // Filters and other views need all nodes.
    if (location.hash) return;
    changed(answer);
    await afterNextFrame();
  },
  changed(answer) {
    // The preview does not set the clock, because it can come from the browser's cache.
    clock.set(answer.generated_at);
    changed(answer);
  },
  confirmed() {
    clock.resume();
    Object.assign(fleet, { confirmedAt: Date.now(), error: null });
    show({ isNew: true });
  },
  failed(error) {
    clock.stop();
    fleet.error = error;
    show({ isNew: false });
  },
});

for (const event of ["hashchange", "popstate", "addresschange"]) {
  addEventListener(event, () => {
    // The browser only repeats a failed import after a reload.
    if (!fleet.error) details?.catch(() => location.reload());
    show({ isNew: false });
  });
}
listenToKeys();
setInterval(tick, 1000);

function changed({ replica, other_replicas, summary, problems, notes, nodes }) {
  const elsewhere = other_replicas.reduce((sum, other) => sum + other.nodes, 0);
  const own = { name: replica ?? "this replica", nodes: summary.nodes - elsewhere };
  Object.assign(fleet, {
    nodes: prepare(nodes, other_replicas.length > 0 ? own.name : ""),
    summary,
    problems,
    notes,
    replica,
    replicas: [own, ...other_replicas],
    confirmedAt: Date.now(),
    error: null,
  });
  show({ isNew: true });
}

/** Updates durations, and the nodes that have been behind for too long by now. */
function tick() {
  if (document.hidden || !fleet.nodes) return;
  if (fleet.nodes.some((node) => node.state === "updating")) show({ isNew: false });
  updateTimes();
  showConnection(fleet);
}

/** Shows the view of the address. `isNew` means that the service sent new data, so details are fetched again. */
function show({ isNew }) {
  const current = address.read();
  showConnection(fleet);
  if (!fleet.nodes) return;
  sort(fleet.nodes, clock.now());
  showHeadline(summarize(fleet.nodes, fleet.summary), fleet.problems);
  showProblems(fleet.problems);
  showNotes(fleet.notes);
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
  details ??= afterNextFrame().then(() => import("./details.js"));
  details.then(
    ({ showDetails }) => showDetails(fleet, address.read(), isNew),
    (error) => console.error(error),
  );
}

const afterNextFrame = () =>
  new Promise((resolve) => requestAnimationFrame(() => setTimeout(resolve)));
