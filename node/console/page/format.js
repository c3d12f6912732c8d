// Numbers, times and sentences as the page shows them.

/** @typedef {(value: number | null | undefined) => string} Format */

/** @type {Format} */
export const count = (value) => value?.toLocaleString("en") ?? "–";
/** @type {(number: number, word: string) => string} */
export const several = (number, word) => `${count(number)} ${word}${number === 1 ? "" : "s"}`;
/** @param {number} ms */
export const clock = (ms) => new Date(ms).toTimeString().slice(0, 8);
/** @param {string} text */
export const capital = (text) => text.charAt(0).toUpperCase() + text.slice(1);
/** @param {string} text */
export const sentence = (text) => `${capital(text).replace(/\.$/, "")}.`;

/**
 * Formats a value in the largest unit that fits. A step is a unit, the size of the next one, and
 * the value from which that is used.
 * @type {(...steps: [unit: string, next?: number, limit?: number][]) => Format}
 */
const scaled = (...steps) => (value) => {
  for (const [unit, next = Infinity, limit = next] of steps) {
    if (value == null) break;
    const rounded = Number(value.toFixed(value < 100 ? 1 : 0));
    if (rounded < limit) return `${count(rounded)} ${unit}`;
    value /= next;
  }
  return "–";
};
export const size = scaled(["B", 1024], ["KiB", 1024], ["MiB", 1024], ["GiB", 1024], ["TiB"]);
export const micros =
  scaled(["µs", 1000], ["ms", 1000], ["s", 60], ["min", 60], ["h", 24, 48], ["days"]);

/**
 * A time span in whole seconds or more.
 * @param {number} ms
 */
export const age = (ms) => micros(Math.max(1, Math.round(ms / 1000)) * 1e6);
