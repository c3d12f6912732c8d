// The left side of the key browser: the databases, and their keys as a tree or as search results.

import { binaryOf, bytesOf, titleOf } from "./bytes.js";
import { $, api, count, el, render, stored, toast } from "./console.js";
import { buttonOf, moveByArrows, pager, query } from "./controls.js";

/** @import { ApiError, Bytes, Folder, Key, Page } from "./console.js" */
/** @typedef {{ db: number, prefix?: string, match?: string, type?: string, separators?: string }} Filter */
/** @typedef {Page & { filter: Filter, cursors: string[], error?: ApiError }} Listing */
/** @typedef {Page & { pages: number }} OpenFolder */
/** @typedef {{ depth: number, title: string, key?: Key, folder?: Folder, more?: Folder }} Row */
/** @typedef {{ db: number, keys: number, exact: boolean }} Database */

const TYPING_PAUSE_MS = 250;
// Deeper levels are not indented further.
const INDENTS_MAX = 8;

/** @type {Listing} The top level. `cursors` lead to the page shown. */
let listing = { filter: { db: 0 }, cursors: [], keys: [] };
/** @type {Map<string, OpenFolder>} By their prefix64. */
let opened = new Map();
/** @type {Database[]} */
let databases = [];
/** @type {Row[]} */
let rows = [];
/** @type {{ db: number, key64?: string } | null} The key that is shown. */
let marked = null;
let turn = 0;
/** @type {(key: Key & { db: number }) => unknown} */
let chooseKey;

export const listedDatabase = () => listing.filter.db;
/** @param {typeof chooseKey} action */
export const onKeyChosen = (action) => void (chooseKey = action);

/** @param {{ db: number, key64?: string } | null} key */
export function markKey(key) {
  marked = key;
  showNames();
}

/**
 * A search lists its keys without folders.
 * @returns {Filter}
 */
function enteredFilter() {
  const [match, type] = [$("pattern").value, $("type").value];
  return {
    db: Number($("database").value), prefix: $("prefix").value,
    ...match && { match }, ...type && { type },
    ...!match && !type && { separators: $("separators").value },
  };
}

/**
 * Reads a page. One of a search may be empty, and is passed while `isWanted()`.
 * @type {(filter: Filter, cursors: string[], isWanted: () => boolean) => Promise<Page>}
 */
async function readPage(filter, cursors, isWanted) {
  /** @type {Page} */
  let page = await api("GET", `keys?${query(filter, cursors)}`);
  while (!page.keys.length && !page.folders && page.cursor && isWanted()) {
    render($("listed"), "Searching…");
    page = await api("GET", `keys?${query(filter, [page.cursor])}`);
  }
  return page;
}

/**
 * Adds pages to what is known of a folder.
 * @type {(filter: Filter, prefix64: string, pages: number, known?: OpenFolder) => Promise<OpenFolder>}
 */
async function readFolder({ db, separators }, prefix64, pages, known) {
  let folder = known ?? { keys: [], folders: [], pages: 0 };
  do {
    const cursors = folder.cursor ? [folder.cursor] : [];
    /** @type {Page} */
    const page = await api("GET", `keys?${query({ db, separators, prefix64 }, cursors)}`);
    folder = {
      keys: [...folder.keys, ...page.keys], folders: [...folder.folders ?? [], ...page.folders ?? []],
      cursor: page.cursor, pages: folder.pages + 1,
    };
  } while (--pages > 0 && folder.cursor);
  return folder;
}

/**
 * Lists the page to which `cursors` lead, and reads the `folders` again.
 * @param {string[]} cursors
 * @param {[string, OpenFolder][]} folders
 */
export async function list(cursors = [], folders = []) {
  const own = ++turn;
  const filter = enteredFilter();
  /** @type {Promise<{ databases: Database[] }>} The list reports an error that both have. */
  const counting = api("GET", "databases").catch(() => ({ databases: [] }));
  const [isWanted, open] = [() => own === turn && !$("keys-view").hidden, new Map()];
  /** @type {Page & { error?: ApiError }} */
  const page = await Promise.all([
    readPage(filter, cursors, isWanted),
    ...folders.map(async ([name, { pages }]) => open.set(name, await readFolder(filter, name, pages))),
  ]).then(([first]) => first, (error) => ({ keys: [], error }));
  const counted = await counting;
  if (own !== turn) return;
  if (String(cursors) !== String(listing.cursors)) $("names").scrollTop = 0;
  [listing, opened, databases] = [{ filter, cursors, ...page }, open, counted.databases];
  const isEmpty = !page.keys.length && !page.folders;
  $("listed").className = page.error ? "note bad" : isEmpty ? "empty" : "dim small";
  render($("listed"), summaryOf(listing));
  pager($("pages"), listing, list);
  showDatabases();
  showNames();
}

/** Reads again all that is listed. */
export const relist = () => JSON.stringify(enteredFilter()) === JSON.stringify(listing.filter)
  ? list(listing.cursors, [...opened]) : list();

/** @param {Listing} listed */
function summaryOf({ filter, cursors, keys, folders = [], cursor, error }) {
  const hint = " Enter a prefix that this user may read.";
  if (error) return error.message + (error.status === 403 ? hint : "");
  /** @type {(number: number, word: string) => string} */
  const several = (number, word) => `${number} ${word}${number === 1 ? "" : "s"}`;
  const text = [folders.length && several(folders.length, "folder"),
    keys.length && several(keys.length, "key")].filter(Boolean).join(" and ");
  if (cursor || cursors.length) return `${text || "No key"} on this page`;
  if (text) return text;
  if (filter.match || filter.type) return "No key matches.";
  return filter.prefix ? "No key has this prefix." : "The database is empty.";
}

function showDatabases() {
  render($("databases"), databases.map(({ db, keys, exact }) => el("button", {
    value: db, "aria-pressed": String(db === listing.filter.db),
  }, `Database ${db} `, el("span.dim", `· ${exact ? "" : "about "}${count(keys)}`,
    keys === 1 ? " key" : " keys"))));
}

/**
 * The rows of a level, whose names lack the first `skipped` bytes.
 * @type {(level: Page, depth: number, skipped: number) => Row[]}
 */
function rowsOf({ keys, folders = [] }, depth, skipped) {
  /** @param {Bytes} name */
  const titled = (name) => titleOf({ key: bytesOf(binaryOf(name).slice(skipped)) || name });
  /** @param {Folder} folder */
  const inside = (folder) => {
    const content = opened.get(folder.prefix64);
    return !content ? [] : [...rowsOf(content, depth + 1, binaryOf(folder.prefix).length),
      ...content.cursor ? [{ depth: depth + 1, more: folder, title: "More…" }] : []];
  };
  return [
    ...folders.flatMap((folder) =>
      [{ depth, folder, title: titled(folder.prefix) }, ...inside(folder)]),
    ...keys.map((key) => ({ depth, key, title: titled(key.key) })),
  ];
}

function showNames() {
  rows = rowsOf(listing, 0, 0);
  const current = listedDatabase() === marked?.db
    ? rows.findIndex(({ key }) => key && key.key64 === marked?.key64) : -1;
  render($("names"), rows.map(({ depth, key, folder, title }, index) => el("li", el("button", {
    value: index, tabindex: index === Math.max(current, 0) ? 0 : -1,
    "aria-current": index === current,
    "aria-expanded": !!folder && String(opened.has(folder.prefix64)),
  }, Array.from({ length: Math.min(depth, INDENTS_MAX) }, () => el("span.indent")),
  el(key || folder ? "span.mono" : "span.dim", title), key && el("span.dim.small", key.type)))));
}

/**
 * Opens a folder, or shows its next page.
 * @param {Folder} folder
 */
async function expand({ prefix64 }) {
  const own = turn;
  try {
    const folder = await readFolder(listing.filter, prefix64, 1, opened.get(prefix64));
    if (own === turn) opened.set(prefix64, folder);
  } catch (error) {
    toast("bad", /** @type {ApiError} */ (error).message);
  }
}

$("names").onclick = async (event) => {
  const { key, folder, more } = rows[Number(buttonOf(event)?.value)] ?? {};
  if (key) return chooseKey({ ...key, db: listedDatabase() });
  if (more) await expand(more);
  if (folder && !opened.delete(folder.prefix64)) await expand(folder);
  showNames();
};
moveByArrows($("names"));

$("databases").onclick = (event) => {
  const button = buttonOf(event);
  if (!button) return;
  $("database").value = button.value;
  list();
};

let typingTimer = 0;
$("filter").onsubmit = (event) => {
  event.preventDefault();
  clearTimeout(typingTimer);
  list();
};
$("filter").oninput = () => {
  stored("localStorage").separators = $("separators").value;
  clearTimeout(typingTimer);
  typingTimer = window.setTimeout(() => $("filter").checkValidity() && list(), TYPING_PAUSE_MS);
};
$("separators").value = stored("localStorage").separators ?? ":/";
