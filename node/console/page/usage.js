// The busiest keys, the largest keys and the bytes by prefix. The address is #usage, or
// #usage/DATABASE/PREFIX64 for the keys of one prefix.

/** @import { Amount, Content, KeyUsage, UsedKey } from "./types.js" */
import { ApiError, load, query } from "./api.js";
import { bytesOf, titleOf } from "./bytes.js";
import { $, el, render, table } from "./dom.js";
import { age, clock, count, sentence, size } from "./format.js";
import { state, update, watch } from "./state.js";

// An answer counts only if no later one was asked for.
let turn = 0;

function askedScope() {
  const [, db, prefix64] = location.hash.match(/^#usage\/(\d+)\/([\w-]+)$/) ?? [];
  return { db, prefix64 };
}

/** @type {(text: string, isExact: boolean) => string} */
const estimate = (text, isExact) => isExact ? text : `~${text}`;

/** @param {number} value */
const sampled = (value) => value < 1 ? "< 1" : `~${count(Number(value.toPrecision(3)))}`;

/** @param {UsedKey} key */
const keyLink = (key) => el("a.mono", { href: `#keys/${key.db}/${key.key64}` }, titleOf(key));

/** @type {(title: string, empty: string, columns: string[], rows: Content[][]) => Element} */
const card = (title, empty, columns, rows) => el("section.card.stack.numbers", el("h2", title),
  rows.length ? table(title, columns, rows) : el("p.empty", empty));

/** @param {KeyUsage} usage */
const busiest = ({ busiest: keys, window_seconds }) =>
  card("Busiest keys", `No key was sampled in the last ${age(window_seconds * 1000)}.`,
    ["Key", "Requests/s", `In ${age(window_seconds * 1000)}`, "Database"],
    keys.map((key) => [keyLink(key), sampled(key.per_second), sampled(key.requests), key.db]));

/** @param {KeyUsage} usage */
const largest = ({ largest: keys }) =>
  card("Largest keys", "No keys.", ["Key", "Size", "Type", "Items", "Database"], keys.map((key) =>
    [keyLink(key), estimate(size(key.bytes), key.exact), key.type, count(key.items), key.db]));

/** @param {KeyUsage} usage */
function byPrefix({ prefixes, total }) {
  /** @param {Amount} amount */
  const figures = ({ keys, bytes, exact }) => [
    estimate(size(bytes), exact), `${Math.round(100 * bytes / total.bytes) || 0} %`,
    estimate(count(keys), exact),
  ];
  const rows = prefixes.map(({ db, prefix, prefix64, ...amount }) => [
    prefix64 === (askedScope().prefix64 ?? "") ? el("span.dim", "(other keys)")
      : el("a.mono", { href: `#usage/${db}/${prefix64}` }, titleOf({ key: prefix })),
    ...figures(amount), db,
  ]);
  return card("Bytes by prefix", "No keys.", ["Prefix", "Size", "Share", "Keys", "Database"],
    rows.length ? [...rows, [el("b", "All"), ...figures(total), ""]] : []);
}

function scopeText() {
  const { db, prefix64 } = askedScope();
  if (!prefix64) return "All keys that this user may read. ";
  const key = bytesOf(atob(prefix64.replaceAll("-", "+").replaceAll("_", "/")));
  return ["Keys that begin with ", el("b.mono", titleOf({ key })), ` in database ${db}. `,
    el("a", { href: "#usage" }, "Show all keys"), ". "];
}

function showUsage() {
  const { usage } = state;
  if (!usage || usage instanceof ApiError) {
    return render($("usage"), el("p.card.empty", usage?.message ?? "Loading…"));
  }
  render($("usage"),
    el("p.dim", scopeText(), `Measured at ${clock(usage.at_ms)}; ~ marks an estimate.`),
    usage.notes.map((note) => el("p.note.warn", sentence(note))),
    el("div.grid.pair", busiest(usage), largest(usage)), byPrefix(usage));
}

async function measure() {
  if (state.view !== "usage") return;
  const own = ++turn;
  update({ usage: null });
  /** @type {typeof state.usage} */
  const usage = await load(`usage?${query(askedScope())}`);
  if (own === turn) update({ usage });
}

$("usage-refresh").onclick = measure;
watch(["usage"], showUsage);
watch(["view", "visits"], measure);
