// Shows bytes as text, and reads them back.
// "Bytes" are as in the API: a string if they are UTF-8, else { b64 }.

/** @import { Bytes } from "./types.js" */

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

/** @type {(one: Bytes, other: Bytes) => boolean} */
export const areEqual = (one, other) => JSON.stringify(one) === JSON.stringify(other);

/** @param {string} character */
export const hexOf = (character) => character.charCodeAt(0).toString(16).padStart(2, "0");
/** @param {string} binary */
export const escape = (binary) => Array.from(binary, (byte) => `\\x${hexOf(byte)}`).join("");

/** @param {string} digits */
export const byteOf = (digits) => String.fromCharCode(parseInt(digits, 16));

/**
 * The bytes of a name as it is shown, in which \xNN is a byte. `quote` may change those bytes.
 * @type {(text: string, quote?: (byte: string) => string) => Bytes}
 */
export const unescaped = (text, quote = (byte) => byte) =>
  bytesOf(binaryOf(text).replace(/\\x([\da-f]{2})/gi, (_, digits) => quote(byteOf(digits))));

/**
 * The bytes on one line, with escapes for those that are invisible or reorder text.
 * @param {Bytes} bytes
 */
export function printable(bytes) {
  if (typeof bytes !== "string") return binaryOf(bytes).replace(/[^ -~]/g, escape);
  return bytes.replace(/[\p{Cc}\p{Bidi_Control}]/gu, (found) => escape(binaryOf(found)));
}

// A backslash, and what has no shape of its own: invisible characters, and spaces that are missed.
const AMBIGUOUS = /\\|[\p{C}\p{Default_Ignorable_Code_Point}]|(?! )\p{Z}|^ | $|(?<= ) /u;
const WORD_OR_AMBIGUOUS =
  new RegExp(`(${AMBIGUOUS.source})|(?:(?!\\p{DI})[\\p{L}\\p{M}])+`, "gu");
// Ligatures, mathematical letters, and the Thai and Lao vowel AM in two parts.
const IMITATION = /[\ufb00-\ufb06\u{1d400}-\u{1d7ff}]|\u0e4d\u0e32|\u0ecd\u0eb2/u;
const SCRIPTS = [/\p{sc=Latin}/u, /\p{sc=Cyrillic}/u, /\p{sc=Greek}/u];

/**
 * Whether the word looks like another one that is more usual.
 * @param {string} word
 */
const isTwin = (word) => word !== word.normalize("NFC") || IMITATION.test(word)
  || SCRIPTS.filter((script) => script.test(word)).length > 1;

/**
 * The name of a key, with escapes for all that could make it look like another.
 * @param {{ key: Bytes }} named
 */
export function titleOf({ key }) {
  if (typeof key !== "string") return binaryOf(key).replace(/[^ -~]|\\|^ | $|(?<= ) /g, escape);
  return key.replace(WORD_OR_AMBIGUOUS, (found, ambiguous) => {
    if (ambiguous) return escape(binaryOf(found));
    return isTwin(found) ? binaryOf(found).replace(/[^ -~]/g, escape) : found;
  }) || "(empty name)";
}
