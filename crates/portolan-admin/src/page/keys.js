// Keyboard shortcuts of the page. The lists have their own.

import * as address from "./address.js";

const help = document.getElementById("keys");

export function listenToKeys() {
  document.getElementById("show-keys").addEventListener("click", () => help.showModal());
  document.addEventListener("keydown", (event) => {
    if (event.ctrlKey || event.metaKey || event.altKey || help.open) return;
    if (event.key === "Escape") {
      leave(event.target);
      return;
    }
    if (event.target.matches("input, select, textarea")) {
      if (event.key === "ArrowDown" && event.target.type === "search") focusList(event);
      return;
    }
    const action = {
      "/": () => visible("input[type=search]")?.select(),
      "?": () => help.showModal(),
      n: () => address.open({}),
      g: () => address.open({ view: "groups" }),
    }[event.key];
    if (action) {
      event.preventDefault();
      action();
    } else if (
      ["ArrowDown", "ArrowUp", "j", "k"].includes(event.key) &&
      event.target === document.body
    ) {
      focusList(event);
    }
  });
}

const visible = (selector) =>
  [...document.querySelectorAll(selector)].find((element) => element.checkVisibility());

/** Gives the keyboard to the list, which then handles the same key. */
function focusList(event) {
  const list = visible(".list");
  if (!list) return;
  event.preventDefault();
  list.focus();
  list.dispatchEvent(new KeyboardEvent("keydown", { key: event.key }));
}

/** Closes the innermost thing that is open: the node, then the filters or a field, then the group. */
function leave(target) {
  const current = address.read();
  if (current.node) {
    address.open({ ...current, node: "" });
    visible(".list")?.focus();
  } else if (current.view === "group" && target.matches("input, select, textarea")) {
    target.blur();
  } else if (current.view === "group") {
    address.open({ view: "groups" });
  } else {
    address.replace({ view: current.view });
    target.blur?.();
    visible(".list")?.focus();
  }
}
