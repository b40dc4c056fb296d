// One node: its types, what the client NACKed, what the server delays, and its streams.

import * as address from "./address.js";
import { action } from "./commands.js";
import { placeholder, read } from "./documents.js";
import { h, render } from "./dom.js";
import { STATES, stateAt } from "./fleet.js";
import { canResend, tidyNack } from "./nack_text.js";
import { stateMark } from "./nodes_view.js";
import { breakable, clock, count, duration, remaining, since, version } from "./text.js";

const panel = document.getElementById("node");
/** The entry of the node in the list of the fleet. */
let listed;
let shownId = "";

/** Shows the node of the address, or closes the panel. */
export function showNode(fleet, current) {
  const id = current.view ? "" : current.node;
  panel.hidden = !id;
  if (id && id !== shownId) {
    panel.scrollTop = 0;
    // On a phone, the problems above the panel can fill the screen.
    panel.scrollIntoView();
  }
  shownId = id;
  if (!id) return;
  listed = fleet.find((entry) => entry.id === id);
  const node = read(`api/v1/nodes/${encodeURIComponent(id)}`);
  render(
    panel,
    h(
      "header",
      h("h2.name", current.node),
      h("a.close", { href: address.link({ ...current, node: "" }), title: "Close (Esc)" }, "Close"),
    ),
    node.data
      ? describe(node.data)
      : h(
          "p.empty",
          node.error?.status === 404
            ? "This node is not connected, and the server has no record of it."
            : placeholder("The node", node),
        ),
  );
}

function describe(node) {
  const ended = node.ended_streams.length > 0 && endedStreams(node.ended_streams);
  const group =
    node.group &&
    h("a", { href: address.link({ view: "group", name: node.group }), class: "name" }, node.group);
  const role = listed?.state === node.state && listed.shown !== listed.state && listed.shown;
  const dump = `config_dump?node_id=${encodeURIComponent(node.id)}`;
  return [
    h(
      "p",
      stateMark(role || stateAt(node.state, node.since, clock.now())),
      " for ",
      since(node.since),
    ),
    facts([
      ["Group", group],
      ["Configuration", listed?.assigned?.configuration],
      ["Cluster", node.cluster],
      ["Client", node.client],
      ["Locality", node.locality],
      ["Replica", listed?.replica],
    ]),
    nameLists("Requested, but not published", node.missing),
    nameLists("Published, but not requested", node.unrequested),
    node.streams.map(stream),
    !listed?.replica && remedies(node),
    ended,
    h("p.dump", h("a", { href: dump }, "Resources that this node was sent"), " (JSON)"),
  ];
}

function nameLists(title, lists = []) {
  return (
    lists.length > 0 && h("section", { "data-key": title }, h("h3", title), lists.map(nameList))
  );
}

function nameList({ type, names, count: total, hint }) {
  return h(
    "p",
    h("b", type),
    " ",
    names.map((name, index) => [index > 0 && ", ", h("code.name", name)]),
    total > names.length && ` and ${total - names.length} more`,
    `. ${hint}`,
  );
}

/** These commands act on the replica of the node. */
function remedies({ id, streams }) {
  const types = streams.flatMap((stream) => stream.types);
  return [
    types.some(({ type, nack }) => nack && canResend(type)) && action("resend-nacked", { node: id }),
    types.some((type) => type.delays.length > 0) && action("end-delays", { node: id }),
  ];
}

const facts = (entries) =>
  h(
    "dl.facts",
    entries
      .filter(([, value]) => value)
      .map(([name, value]) => h("div", h("dt", name), h("dd", value))),
  );

function stream({ number, service, method, peer, opened_at, types }) {
  const order = [...STATES.keys()];
  const sorted = types
    .map((type) => ({ ...type, state: stateAt(type.state, type.since, clock.now()) }))
    .sort((a, b) => order.indexOf(a.state) - order.indexOf(b.state));
  return h(
    "section",
    { "data-key": `stream-${number}` },
    h(
      "h3",
      `Stream ${number}`,
      h(
        "small",
        `${service.split(".").pop()}, ${method}${peer ? `, from ${peer}` : ""}, open for `,
        since(opened_at),
      ),
    ),
    h("ul.types", sorted.map(typeEntry)),
  );
}

function typeEntry(type) {
  // A busy stream does not report its latest version in time.
  const isLatest = type.acked_version === (type.latest_version ?? type.acked_version);
  return h(
    "li",
    { "data-key": type.type_url },
    h(
      "div.type",
      h("b", { title: type.type_url }, type.type),
      stateMark(type.state),
      h("span.resources", type.resources !== null && count(type.resources, "resource")),
      isLatest && type.acked_version && version(type.acked_version),
    ),
    !isLatest &&
      facts([
        ["Latest", version(type.latest_version)],
        ["Sent", version(type.sent_version ?? "nothing")],
        ["ACKed", version(type.acked_version ?? "nothing")],
      ]),
    type.nack ? nack(type.nack) : type.reason && h("p", type.reason),
    type.delays.map(delay),
    type.stepped_aside && stepAside(type.stepped_aside),
  );
}

function stepAside({ at, text, count: total }) {
  const earlier = total > 1 && ` This stream has ${count(total - 1, "earlier one")}.`;
  return h("p.aside", "Stepped aside ", since(at), ` ago. ${text}.`, earlier);
}

function nack({ message, since: start, resources, findings = [] }) {
  return h(
    "div.nack",
    h(
      "p",
      "NACK",
      resources.length > 0 && [
        " of ",
        resources.map((name, index) => [index > 0 && ", ", h("code", name)]),
      ],
      ", ",
      since(start),
      " ago",
    ),
    h("blockquote", breakable(tidyNack(message))),
    findings.length > 0 && [
      h("p", "The schema check finds:"),
      h(
        "ul",
        findings.map(({ resource, field, text }) =>
          h("li", h("code", `${resource}: ${field}`), " ", text),
        ),
      ),
    ],
  );
}

function delay({ name, kind, waits_for, since: start, unit, until }) {
  return h(
    "p",
    kind === "removal" ? "Removal of " : "Update of ",
    h("code", name),
    " has waited ",
    since(start),
    ` for ${waits_for}`,
    unit && [
      ", in the unit ",
      h("code", unit.name),
      unit.until ? timeLimit(unit.until) : ". The wait has no time limit",
    ],
    until && timeLimit(until),
  );
}

const timeLimit = (until) => [". At most ", remaining(until), " remain"];

function endedStreams(streams) {
  return h(
    "section",
    h("h3", "Ended streams"),
    h(
      "table",
      h(
        "tbody",
        streams.map(({ number, opened_at, ended_at, reason, code }) =>
          h(
            "tr",
            { "data-key": number },
            h("td", number),
            h("td", since(ended_at), " ago"),
            h("td", `after ${duration(Date.parse(ended_at) - Date.parse(opened_at))}`),
            h("td", reason),
            h("td", h("code", code)),
          ),
        ),
      ),
    ),
  );
}
