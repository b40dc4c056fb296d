// The views beside the list of nodes. The page loads them after it has shown this list.

import { listenToGroup, showGroup } from "./group_view.js";
import { showGroups } from "./groups_view.js";
import { showNode } from "./node_view.js";
import { showSteering } from "./steering.js";

/** `show` draws the page again after the reader has opened an entry or submitted a form. */
export const redrawWith = (show) => listenToGroup(show);

/** Shows the node, the group or the list of groups of the address `current`. */
export function showDetails(fleet, current) {
  const { nodes } = fleet;
  showNode(nodes, current);
  showSteering(nodes);
  showGroups(fleet, current);
  showGroup(fleet, current);
}
