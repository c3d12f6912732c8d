// Shows bytes as text, and reads them back.
// "Bytes" are as in the API: a string if they are UTF-8, else { b64 }.

/** @import { Bytes } from "./console.js" */

const JSON_TOKEN = /"(?:[^"\\]|\\.)*"|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s{}[\],:]+/g;

/**
 * The bytes as a string with one character for each.
 * @param {Bytes} bytes
 */
export const binaryOf = (bytes) => typeof bytes === "string"
  ? Array.from(new TextEncoder().encode(bytes), (byte) => String.fromCharCode(byte)).join("")
  : atob(bytes.b64);

/** @type {(binary: string) => Bytes} */
export function bytesOf(binary) {
  try {
    return decodeURIComponent(binary.replace(/[^]/g, (byte) => `%${hexOf(byte)}`));
  } catch {
    return { b64: btoa(binary) };
  }
}

/**
 * The bytes in base64url without padding, as a parameter takes them.
 * @param {Bytes} bytes
 */
export const base64url = (bytes) =>
  btoa(binaryOf(bytes)).replace(/[+/=]/g, (letter) => ({ "+": "-", "/": "_" })[letter] ?? "");

/** @param {string} character */
const hexOf = (character) => character.charCodeAt(0).toString(16).padStart(2, "0");
/** @param {string} binary */
const escape = (binary) => Array.from(binary, (byte) => `\\x${hexOf(byte)}`).join("");

/**
 * The bytes on one line, with escapes for those that are invisible or reorder text.
 * @param {Bytes} bytes
 */
export function printable(bytes) {
  if (typeof bytes !== "string") return binaryOf(bytes).replace(/[^ -~]/g, escape);
  return bytes.replace(/[\p{Cc}\p{Bidi_Control}]/gu, (found) => escape(binaryOf(found)));
}

// A backslash, and what has no shape of its own: invisible characters, and spaces that could be missed.
const AMBIGUOUS = /\\|[\p{C}\p{Default_Ignorable_Code_Point}]|(?! )\p{Z}|^ | $|(?<= ) /gu;
// Thai and Lao write the vowel AM as one character, which normalisation splits. The pair is its twin.
/** @type {Record<string, string>} */
const VOWELS = { "\u0e4d\u0e32": "\u0e33", "\u0ecd\u0eb2": "\u0eb3" };
const SPLIT_VOWEL = new RegExp(Object.keys(VOWELS).join("|"), "g");
const SCRIPTS = [/\p{sc=Latin}/u, /\p{sc=Cyrillic}/u, /\p{sc=Greek}/u];

/**
 * The name of a key, with escapes for all that could make it look like another.
 * @param {{ key: Bytes }} named
 */
export function titleOf({ key }) {
  /** @param {string} word */
  const hasTwins = (word) => word !== word.normalize("NFKC").replace(SPLIT_VOWEL, (pair) => VOWELS[pair])
    || SCRIPTS.filter((script) => script.test(word)).length > 1;
  if (typeof key !== "string" || key.match(/[\p{L}\p{M}]+/gu)?.some(hasTwins)) {
    return binaryOf(key).replace(/[^ -~]|\\|^ | $|(?<= ) /g, escape);
  }
  return key.replace(AMBIGUOUS, (found) => escape(binaryOf(found))) || "(empty name)";
}

/**
 * Works on tokens, because parsing would round large numbers. Throws if `text` is not JSON.
 * @type {(text: string, isIndented: boolean) => string}
 */
function layOutJson(text, isIndented) {
  JSON.parse(text);
  let depth = 0;
  /** @param {number} change */
  const newLine = (change) => `\n${"  ".repeat(Math.min(depth += change, 20))}`;
  return (text.match(JSON_TOKEN) ?? []).map((token) => {
    if (!isIndented) return token;
    if (token === "{" || token === "[") return token + newLine(1);
    if (token === "}" || token === "]") return newLine(-1) + token;
    return token === "," ? token + newLine(0) : token === ":" ? ": " : token;
  }).join("");
}

// Both directions throw if the format does not fit. A text area would change a carriage return.
/** @type {Record<string, { show(bytes: Bytes): string, read(text: string): Bytes }>} */
export const FORMATS = {
  text: {
    show(bytes) {
      if (typeof bytes !== "string" || /[^\P{Cc}\t\n]/u.test(bytes)) {
        throw new Error("The value has bytes that only hex can show.");
      }
      return bytes;
    },
    read: (text) => text,
  },
  // A text area turns each line end into LF.
  crlf: {
    show: (bytes) => FORMATS.text.show(typeof bytes === "string" ? bytes.replaceAll("\r\n", "\n") : bytes),
    read: (text) => text.replaceAll("\n", "\r\n"),
  },
  json: {
    show: (bytes) => layOutJson(FORMATS.text.show(bytes), true),
    read: (text) => layOutJson(text, false),
  },
  hex: {
    show: (bytes) => Array.from(binaryOf(bytes), hexOf).join(" "),
    read(text) {
      const digits = text.replace(/\s/g, "");
      if (!/^([\da-f]{2})*$/i.test(digits)) throw new Error("Hex needs two digits for each byte.");
      return bytesOf(digits.replace(/../g, (pair) => String.fromCharCode(parseInt(pair, 16))));
    },
  },
};

/**
 * The most readable format that gives the same bytes back.
 * @param {Bytes} bytes
 */
export const formatOf = (bytes) => ["json", "text", "crlf"].find((name) => {
  if (typeof bytes !== "string" || name === "json" && !/^[{[]/.test(bytes)) return false;
  try {
    return FORMATS[name].read(FORMATS[name].show(bytes)) === bytes;
  } catch {
    return false;
  }
}) ?? "hex";
