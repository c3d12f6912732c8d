// A text area for bytes. It gives back the bytes that it got, except for what the user has changed.

/** @import { Bytes } from "./types.js" */
import { areEqual, binaryOf, byteOf, bytesOf, escape, hexOf } from "./bytes.js";
import { onInsert } from "./controls.js";
import { messageOf } from "./api.js";

/**
 * Bytes as text. `read` throws if a text does not fit the format. `hint` is for the user.
 * @typedef {{ text: string, read(text: string): Bytes, hint?: string }} View
 */

const JSON_TOKEN = /"(?:[^"\\]|\\.)*"|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s{}[\],:]+/g;
const JSON_DEPTH_MAX = 20;
// The commas and colons of JSON on one line: those of JavaScript, and those of Python.
const JSON_STYLES = [new Map(), new Map([[",", ", "], [":", ": "]])];

/** @type {Record<string, string>} */
const ESCAPES = { "\\": "\\", r: "\r", n: "\n", t: "\t" };

/**
 * A text area has no way to show a control character, and turns each line end into LF.
 * @param {Bytes} bytes
 */
function plainText(bytes) {
  if (typeof bytes === "string" && !/[^\P{Cc}\t\n]/u.test(bytes)) return bytes;
  throw new Error("The value has bytes that only escapes or hex can show.");
}

/**
 * Parsing would round large numbers, so layouts work on tokens.
 * @param {string} text
 */
function jsonTokens(text) {
  try {
    JSON.parse(text);
  } catch (error) {
    throw new Error(`The value is not JSON: ${messageOf(error)}.`, { cause: error });
  }
  return text.match(JSON_TOKEN) ?? [];
}

/** @param {string} text */
function indented(text) {
  let depth = 0;
  /** @param {number} change */
  const newLine = (change) => `\n${"  ".repeat(Math.min(depth += change, JSON_DEPTH_MAX))}`;
  return jsonTokens(text).map((token) => {
    if (token === "{" || token === "[") return token + newLine(1);
    if (token === "}" || token === "]") return newLine(-1) + token;
    return token === "," ? token + newLine(0) : token === ":" ? ": " : token;
  }).join("");
}

/** @type {Record<string, (bytes: Bytes) => View>} Each throws if it cannot keep the bytes. */
const FORMATS = {
  text: (bytes) => ({ text: plainText(bytes), read: (text) => text }),

  crlf(bytes) {
    if (typeof bytes === "string" && /(?<!\r)\n/.test(bytes) && bytes.includes("\r")) {
      throw new Error("The value has both CRLF and LF. Only escapes or hex keep them apart.");
    }
    return {
      text: plainText(typeof bytes === "string" ? bytes.replaceAll("\r\n", "\n") : bytes),
      read: (text) => text.replaceAll("\n", "\r\n"),
      hint: "Each line break is saved as CRLF.",
    };
  },

  escaped: (bytes) => ({
    text: (typeof bytes === "string" ? bytes : binaryOf(bytes))
      .replace(/[\\\r]/g, (found) => found === "\r" ? "\\r" : "\\\\")
      .replace(/[^\t\n -~]/gu, (found) => {
        if (typeof bytes !== "string") return escape(found);
        return /\p{Cc}/u.test(found) ? escape(binaryOf(found)) : found;
      }),
    read: (text) => bytesOf(binaryOf(text).replace(/\\(?:x([\da-fA-F]{2})|([^]?))/g,
      (_, digits, letter) => {
        if (digits || ESCAPES[letter]) return digits ? byteOf(digits) : ESCAPES[letter];
        throw new Error("A backslash must be followed by r, n, t, xNN or another backslash.");
      })),
    hint: "\\r is a carriage return, \\xNN any byte, and \\\\ a backslash.",
  }),

  // Only a layout that can be restored is replaced by an indented one.
  json(bytes) {
    const stored = plainText(bytes);
    for (const style of JSON_STYLES) {
      /** @param {string} text */
      const read = (text) => jsonTokens(text).map((token) => style.get(token) ?? token).join("");
      if (read(stored) === stored) {
        return { text: indented(stored), read, hint: "It is saved on one line, as it was." };
      }
    }
    return { text: stored, read: (text) => jsonTokens(text) && text };
  },

  hex: (bytes) => ({
    text: Array.from(binaryOf(bytes), hexOf).join(" "),
    read(text) {
      const digits = text.replace(/\s/g, "");
      if (!/^([\da-f]{2})*$/i.test(digits)) throw new Error("Hex needs two digits for each byte.");
      return bytesOf(digits.replace(/../g, byteOf));
    },
  }),
};

/** @type {(format: string, bytes: Bytes) => boolean} */
function fits(format, bytes) {
  try {
    const { text, read } = FORMATS[format](bytes);
    return areEqual(read(text), bytes);
  } catch {
    return false;
  }
}

/**
 * The most readable format that gives the same bytes back, apart from JSON.
 * @param {Bytes} bytes
 */
export function textFormatOf(bytes) {
  if (typeof bytes !== "string" || /[^\P{Cc}\t\n\r]/u.test(bytes)) return "hex";
  return ["text", "crlf"].find((format) => fits(format, bytes)) ?? "escaped";
}

/** @param {Bytes} bytes */
const formatOf = (bytes) => typeof bytes === "string" && /^\s*[{[]/.test(bytes)
  && fits("json", bytes) ? "json" : textFormatOf(bytes);

/** @param {Bytes} bytes */
export const readable = (bytes) => FORMATS[formatOf(bytes)](bytes).text;

export class ValueBox {
  format = "text";
  #view = FORMATS.text("");

  /**
   * @param {HTMLTextAreaElement} area
   * @param {(format: string, hint?: string) => void} showFormat
   */
  constructor(area, showFormat) {
    this.area = area;
    this.showFormat = showFormat;
    onInsert(area, (text, event) => this.#insert(text, event));
  }

  /**
   * Throws, and changes nothing, if the format does not fit.
   * @param {Bytes} bytes
   */
  fill(bytes, format = formatOf(bytes)) {
    this.#view = FORMATS[format](bytes);
    this.format = format;
    this.area.value = this.#view.text;
    this.showFormat(format, this.#view.hint);
  }

  /** Throws if the text does not fit the format. */
  read() {
    return this.#view.read(this.area.value);
  }

  /** @param {Bytes} bytes */
  holds(bytes) {
    try {
      return areEqual(this.read(), bytes);
    } catch {
      return false;
    }
  }

  /**
   * Shows the same bytes in another format. Text that is no longer JSON is taken as it is.
   * @param {string} format
   */
  changeFormat(format) {
    const isBroken = this.format === "json" && !fits("json", this.area.value);
    this.fill(isBroken ? this.area.value : this.read(), format);
  }

  /**
   * Inserts text whose line ends the present format would change, and chooses one that keeps them.
   * @param {string} text
   * @param {Event} event
   */
  #insert(text, event) {
    const { area, format } = this;
    const hasLf = event.type === "paste" && /(?<!\r)\n/.test(text);
    const isChanged = format === "crlf" ? hasLf || /\r(?!\n)/.test(text) : text.includes("\r");
    // In hex and in indented JSON, line breaks are not part of the value.
    const isLayout = format === "hex" || format === "json" && this.#view.hint;
    if (!isChanged || isLayout || area.readOnly) return;
    event.preventDefault();
    const { read } = FORMATS[format === "json" ? "text" : format]("");
    let before, after;
    try {
      before = binaryOf(read(area.value.slice(0, area.selectionStart))) + binaryOf(text);
      after = binaryOf(read(area.value.slice(area.selectionEnd)));
    } catch (error) {
      return this.showFormat(format, `Not pasted. ${messageOf(error)}`);
    }
    const bytes = bytesOf(before + after);
    this.fill(bytes, textFormatOf(bytes));
    const caret = FORMATS[this.format](bytesOf(before)).text.length;
    area.setSelectionRange(caret, caret);
  }
}
