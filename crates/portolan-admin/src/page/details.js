// The views beside the list of nodes. The page loads them after it has shown this list.

import { showGroup } from "./group_view.js";
import { showGroups } from "./groups_view.js";
import { showNode } from "./node_view.js";
import { noteNodes } from "./steering.js";

/** Shows the node, the group or the list of groups of the address `current`. `isNew` fetches them again. */
export function showDetails(fleet, current, isNew) {
  const { nodes } = fleet;
  showNode(nodes, current.view ? "" : current.node, isNew);
  noteNodes(nodes);
  showGroups(nodes, current, isNew);
  showGroup(fleet, current, isNew);
}
