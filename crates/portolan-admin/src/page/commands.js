// Command lines to copy. The page itself cannot give a command, so no other page can do so through it.

import { read } from "./documents.js";
import { h } from "./dom.js";

/** Stands for a group name that is not safe to paste. */
const PLACEHOLDER = "GROUP";
const NEEDS_TOKEN = "Needs the command token: add --token-file=FILE, or set PORTOLAN_TOKEN.";

document.addEventListener("click", ({ target }) => {
  const code = target instanceof Element && target.closest(".command")?.querySelector("code");
  if (!code) return;
  getSelection()?.selectAllChildren(code);
  // Without TLS, only the page of this machine has a clipboard. The reader then copies the selection.
  navigator.clipboard?.writeText(code.textContent ?? "").catch(() => {});
});

/**
 * The command line for a subcommand of `portolan` that changes something. `null` while the command routes are off.
 * @param {string} subcommand
 * @param {Record<string, string | true>} flags
 * @param {string[]} operands
 */
export function action(subcommand, flags, ...operands) {
  if (!areCommandsOn()) return null;
  const line =
    commandLine(subcommand, flags, ...operands) ??
    withPlaceholder(commandLine(subcommand, flags, PLACEHOLDER));
  return h("div.action", line, h("p.token.empty", NEEDS_TOKEN));
}

/** @returns {boolean | undefined} `undefined` until it is known. */
const areCommandsOn = () => read("api/v1/commands").data?.enabled;

/**
 * A command line, or `null` if a client has chosen a name that is not safe to paste into every shell.
 * @param {string} subcommand
 * @param {Record<string, string | true>} flags
 * @param {string[]} operands
 * @returns {HTMLElement | null}
 */
export function commandLine(subcommand, flags, ...operands) {
  const url = (location.origin + location.pathname).replace(/\/$/, "");
  return pastable(subcommand, { url, ...flags }, operands);
}

/**
 * A command line with its purpose, or nothing without a command line.
 * @param {string} purpose
 * @param {HTMLElement | null} line
 */
export function step(purpose, line) {
  return line && h(line.matches(".action") ? "div.step.action" : "div.step", h("p", purpose), line);
}

/**
 * A rollback command with its purpose, or the reason why the server would refuse it.
 * @param {string} purpose
 * @param {string} to
 * @param {string} group
 */
export const rollbackStep = (purpose, to, group) => [
  step(purpose, action("rollback", { to }, group)),
  noTokenHint(),
];

export const noTokenHint = () =>
  areCommandsOn() === false &&
  h(
    "p.step",
    "A rollback is not available, because this server has no command token (--command-token-file).",
  );

/** @param {HTMLElement | null} line */
const withPlaceholder = (line) =>
  line &&
  h("div", line, h("p.empty", `Replace ${PLACEHOLDER} with the group's name, quoted for your shell.`));

/**
 * How to connect the first node.
 * @param {string} cluster
 */
export const connectHint = (cluster) => [
  h(
    "p",
    "Save the output of this command as bootstrap.yaml, and run ",
    h("code", "envoy -c bootstrap.yaml"),
    ".",
  ),
  pastable("bootstrap", { id: "proxy-1", cluster }, []) ??
    withPlaceholder(pastable("bootstrap", { id: "proxy-1", cluster: PLACEHOLDER }, [])),
  h(
    "p.step",
    "Add --host and --port unless xDS is at 127.0.0.1:18000, and --grpc for a gRPC client.",
  ),
];

/**
 * @param {string} subcommand
 * @param {Record<string, string | true>} flags
 * @param {string[]} operands
 * @returns {HTMLElement | null}
 */
function pastable(subcommand, flags, operands) {
  const words = [
    ...Object.entries(flags).map(([name, value]) =>
      value === true ? `--${name}` : `--${name}=${value}`,
    ),
    ...(operands.some((operand) => operand.startsWith("-")) ? ["--"] : []),
    ...operands,
  ];
  if (words.some((word) => /['\\\p{C}\p{Zl}\p{Zp}]/u.test(word))) return null;
  const quoted = words.map((word) => (/^[\w./:@-][\w./:@=-]*$/.test(word) ? word : `'${word}'`));
  return h(
    "p.command",
    h(
      "code",
      "portolan",
      [subcommand, ...quoted].map((word) => [" ", h("span", word)]),
    ),
    h("button", { type: "button" }, "Copy"),
  );
}
