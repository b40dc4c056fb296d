// Shortens a NACK without losing its cause. Envoy writes the context first and the cause last.

/** The context can be a dump of the whole resource. */
const MAX_CONTEXT = 120;
const PREAMBLE = /Error adding\/updating (?:listener|cluster)\(s\) /;
/** The innermost error of Envoy's field validation, which can come before or after that dump. */
const CONSTRAINT = /ValidationError\.([\w[\]]+: (?!embedded message).*?)\)(?:$|[:;,] | \S+: )/;
/** Protobuf starts a dump with a marker that differs between processes, so equal NACKs would look different. */
const DUMP_MARKER = /goo\.gle\/\w+ *(?:\\n)?/g;
/** The advice that `verdict.rs` appends to the NACK of a secret. */
const SECRET_FILES = /; the secret names files, which Envoy [^;]*$/;

/**
 * Whether Envoy can still load the NACKed secret from its files.
 * @param {string} reason
 */
export const hasSecretFiles = (reason) => SECRET_FILES.test(reason);

/**
 * Envoy ACKs the same bytes of a secret or an extension configuration the second time, and does not load them.
 * @param {string} type
 */
export const canResend = (type) => type !== "secret" && type !== "extension_config";

/**
 * A message without dump markers and escaped line breaks.
 * @param {string} message
 */
export const tidyNack = (message) => message.replace(DUMP_MARKER, "").replace(/\\n */g, " ");

/**
 * Splits a node's tidied reason into its context and its cause, such as "LDS NACK: web: cannot bind ':80': " and "Permission denied".
 * @param {string} reason
 * @returns {[string, string]}
 */
export function splitNack(reason) {
  const text = reason.replace(PREAMBLE, "").replace(SECRET_FILES, "");
  const constraint = CONSTRAINT.exec(text);
  if (constraint) return [text.slice(0, text.indexOf(": ") + 2), constraint[1]];
  const parts = text.split(/(?<=: )/);
  // A last part without a space is only a value, as in "Invalid path: /ca.pem".
  // A path can contain anything, so no cause starts within it.
  const path = parts.indexOf("Invalid path: ");
  let start = path > 0 ? path : parts.length - 1;
  while (start > 1 && !parts[start].trim().includes(" ")) start -= 1;
  const context = parts.slice(0, start).join("");
  const isLong = context.length > MAX_CONTEXT;
  const shown = isLong ? context.slice(0, MAX_CONTEXT).replace(/\S*$/, "… ") : context;
  return [shown, parts.slice(start).join("")];
}

/**
 * Whether `splitNack` leaves out more than Envoy's preamble and the server's advice.
 * @param {string} reason
 */
export const isShortened = (reason) =>
  splitNack(reason).join("") !== reason.replace(PREAMBLE, "").replace(SECRET_FILES, "");
