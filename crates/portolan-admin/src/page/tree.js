// The resources of a snapshot as a tree along their references.

import { h } from "./dom.js";
import { fold } from "./fold.js";
import { number, version } from "./text.js";

/** Resources that one level shows. The search finds the others. */
const MAX_CHILDREN = 200;

/** In a snapshot with at most this many resources, all entries are open. */
const SMALL = 60;

const key = ({ type, name }) => `${type} ${name}`;

/** The part of a tracked translator that added a resource. */
const source = ({ origin }) => (origin ? `from ${origin.part} ${origin.key}` : "");

/**
 * The resources that no other refers to, each with the resources that it refers to below it. With a `text`, the
 * resources whose name, type or origin contains it.
 */
export function tree(resources, text) {
  const byKey = new Map(resources.map((resource) => [key(resource), resource]));
  const wanted = text.toLowerCase();
  const referred = new Set(resources.flatMap(({ refers_to }) => refers_to.map(key)));
  const roots = resources.filter((resource) =>
    wanted
      ? `${key(resource)} ${source(resource)}`.toLowerCase().includes(wanted)
      : !referred.has(key(resource)),
  );
  if (roots.length === 0)
    return h(
      "p.empty",
      resources.length ? "No resource has this name." : "This group has no resources.",
    );
  return level(roots, byKey, []);
}

function level(references, byKey, path) {
  const rest = references.length - MAX_CHILDREN;
  return h(
    "ul.tree",
    references
      .slice(0, MAX_CHILDREN)
      .map((reference) => h("li", { "data-key": key(reference) }, entry(reference, byKey, path))),
    rest > 0 && h("li.empty", `${number(rest)} more. Use the search to find them.`),
  );
}

function entry(reference, byKey, parents) {
  const resource = byKey.get(key(reference));
  const title = [
    h("span.kind", reference.type),
    h("span.name", { title: reference.name }, reference.name),
    resource ? version(resource.version) : h("span.behind", "not in this snapshot"),
    resource?.origin && h("span.kind", source(resource)),
  ];
  const path = [...parents, key(reference)];
  // Resources can refer to each other in a circle.
  if (!resource?.refers_to.length || parents.includes(key(reference))) return h("div", title);
  return fold({
    path: path.join("\n"),
    isOpen: path.length === 1 || byKey.size <= SMALL,
    title,
    content: () => level(resource.refers_to, byKey, path),
  });
}
