// The part of the address after `#`: the view, its filters and the open node. The server never receives it.

const PARAMETERS = [
  "view",
  "name",
  "tab",
  "from",
  "to",
  "older",
  "newer",
  "at",
  "update",
  "node",
  "state",
  "replica",
  "group",
  "type",
  "publication",
  "text",
];

/** A longer text is cut, because browsers limit the length of addresses. */
export const MAX_TEXT = 300;

/** Reads the address. Each parameter is text, and empty if the address does not have it. */
export function read() {
  const parameters = new URLSearchParams(location.hash.slice(1));
  return limited(Object.fromEntries(PARAMETERS.map((name) => [name, parameters.get(name) ?? ""])));
}

/** The link to an address with these parameters. */
export function link(address) {
  return `#${new URLSearchParams(Object.entries(limited(address)).filter(([, value]) => value))}`;
}

const limited = (address) => ({ ...address, text: (address.text ?? "").slice(0, MAX_TEXT) });

/** Opens an address. The Back button returns to the present one. */
export function open(address) {
  history.pushState(null, "", link(address));
  dispatchEvent(new Event("addresschange"));
}

/** Changes the address without a new entry in the history. */
export function replace(address) {
  history.replaceState(null, "", link(address));
  dispatchEvent(new Event("addresschange"));
}
