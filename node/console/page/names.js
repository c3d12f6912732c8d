// The left side of the key browser: the databases, and their keys as a tree or as search results.

/** @import { Bytes, Database, Filter, Folder, Key, Listing, OpenFolder, Page } from "./types.js" */
import { api, messageOf, query } from "./api.js";
import { base64url, binaryOf, bytesOf, titleOf, unescaped } from "./bytes.js";
import { moveByArrows, pager } from "./controls.js";
import { $, buttonOf, el, preferences, render } from "./dom.js";
import { several } from "./format.js";
import { state, update, watch } from "./state.js";
import { toast } from "./toast.js";

/** @typedef {{ depth: number, title: string, key?: Key, folder?: Folder, more?: Folder }} Row */

const TYPING_PAUSE_MS = 250;
// Deeper levels are not indented further.
const INDENTS_MAX = 8;

// An answer counts only if no later list was asked for.
let turn = 0;

export const listedDatabase = () => state.listing?.filter.db ?? 0;

/**
 * A search lists its keys without folders.
 * @returns {Filter}
 */
function enteredFilter() {
  const [match, type] = [$("pattern").value, $("type").value];
  return {
    db: Number($("database").value),
    prefix64: base64url(unescaped($("prefix").value)),
    ...match && { match64: base64url(unescaped(match, (byte) => `\\${byte}`)) },
    ...type && { type },
    ...!match && !type && { separators: $("separators").value },
  };
}

/**
 * Reads a page. One of a search may be empty, and is passed while `isWanted()`.
 * @type {(filter: Filter, cursors: string[], isWanted: () => boolean) => Promise<Page>}
 */
async function readPage(filter, cursors, isWanted) {
  /** @type {Page} */
  let page = await api("GET", `keys?${query({ ...filter, cursor: cursors.at(-1) })}`);
  while (!page.keys.length && !page.folders && page.cursor && isWanted()) {
    render($("listed"), "Searching…");
    page = await api("GET", `keys?${query({ ...filter, cursor: page.cursor })}`);
  }
  return page;
}

/**
 * Adds pages to what is known of a folder.
 * @param {Filter} filter
 * @param {string} prefix64
 * @param {number} pages
 * @param {OpenFolder} [known]
 */
async function readFolder({ db, separators }, prefix64, pages, known) {
  let folder = known ?? { keys: [], folders: [], pages: 0 };
  do {
    const cursor = folder.cursor ?? undefined;
    /** @type {Page} */
    const page = await api("GET", `keys?${query({ db, separators, prefix64, cursor })}`);
    folder = {
      keys: [...folder.keys, ...page.keys],
      folders: [...folder.folders ?? [], ...page.folders ?? []],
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
async function list(cursors = [], folders = []) {
  const [own, filter, before] = [++turn, enteredFilter(), state.listing];
  /** @type {Promise<{ databases: Database[] }>} The list reports an error that both have. */
  const counting = api("GET", "databases").catch(() => ({ databases: [] }));
  const open = new Map();
  /** @type {Page & Partial<Listing>} */
  const page = await Promise.all([
    readPage(filter, cursors, () => own === turn && state.view === "keys"),
    ...folders.map(async ([prefix64, { pages }]) =>
      open.set(prefix64, await readFolder(filter, prefix64, pages))),
  ]).then(([first]) => first, (error) => ({ keys: [], error }));
  const { databases } = await counting;
  if (own !== turn) return;
  const isEmpty = !page.keys.length && !page.folders && !page.cursor && !page.error;
  if (before && isEmpty && cursors.length > before.cursors.length) {
    // A long search has to end its page before it knows whether another key matches.
    update({ listing: { ...before, cursor: null }, databases });
    toast("plain", "There are no further keys.");
    return;
  }
  if (String(cursors) !== String(before?.cursors)) $("names").scrollTop = 0;
  update({ listing: { filter, cursors, ...page }, folders: open, databases });
}

/** Reads again all that is listed, unless the filter has changed. */
export function relist() {
  const { listing, folders } = state;
  const isSame = listing && JSON.stringify(enteredFilter()) === JSON.stringify(listing.filter);
  return isSame ? list(listing.cursors, [...folders]) : list();
}

/** @param {number} db */
export function listDatabase(db) {
  $("database").value = String(db);
  return relist();
}

/** @param {Listing} listed */
function summaryOf({ filter, cursors, keys, folders = [], cursor, error }) {
  const hint = " Enter a prefix that this user may read.";
  if (error) return error.message + (error.status === 403 ? hint : "");
  const text = [folders.length && several(folders.length, "folder"),
    keys.length && several(keys.length, "key")].filter(Boolean).join(" and ");
  if (cursor || cursors.length) return `${text || "No key"} on this page`;
  if (text) return text;
  if (filter.match64 || filter.type) return "No key matches.";
  return filter.prefix64 ? "No key has this prefix." : "The database is empty.";
}

function showListing() {
  const { listing, databases } = state;
  if (!listing) return;
  const isEmpty = !listing.keys.length && !listing.folders;
  $("listed").className = listing.error ? "note bad" : isEmpty ? "empty" : "dim small";
  render($("listed"), summaryOf(listing));
  pager($("pages"), listing, list);
  render($("databases"), databases.map(({ db, keys, exact }) => el("button", {
    value: db, "aria-pressed": String(db === listing.filter.db),
  }, `Database ${db} `, el("span.dim", `· ${exact ? "" : "about "}${several(keys, "key")}`))));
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
    const content = state.folders.get(folder.prefix64);
    return !content ? [] : [...rowsOf(content, depth + 1, binaryOf(folder.prefix).length),
      ...content.cursor ? [{ depth: depth + 1, more: folder, title: "More…" }] : []];
  };
  return [
    ...folders.flatMap((folder) =>
      [{ depth, folder, title: titled(folder.prefix) }, ...inside(folder)]),
    ...keys.map((key) => ({ depth, key, title: titled(key.key) })),
  ];
}

const listedRows = () => state.listing ? rowsOf(state.listing, 0, 0) : [];

function showNames() {
  const rows = listedRows();
  const current = listedDatabase() === state.key?.db
    ? rows.findIndex(({ key }) => key && key.key64 === state.key?.key64) : -1;
  render($("names"), rows.map(({ depth, key, folder, title }, index) => el("li", el("button", {
    value: index, tabindex: index === Math.max(current, 0) ? 0 : -1,
    "aria-current": index === current,
    "aria-expanded": !!folder && String(state.folders.has(folder.prefix64)),
  }, Array.from({ length: Math.min(depth, INDENTS_MAX) }, () => el("span.indent")),
  el(key || folder ? "span.mono" : "span.dim", title), key && el("span.dim.small", key.type)))));
}

/**
 * Opens a folder, or shows its next page.
 * @param {Folder} folder
 */
async function expand({ prefix64 }) {
  const { listing, folders } = state;
  if (!listing) return;
  try {
    const folder = await readFolder(listing.filter, prefix64, 1, folders.get(prefix64));
    if (listing.filter !== state.listing?.filter) return;
    update({ folders: new Map(state.folders).set(prefix64, folder) });
  } catch (error) {
    toast("bad", messageOf(error));
  }
}

/** @param {Folder} folder */
function toggle(folder) {
  const folders = new Map(state.folders);
  return folders.delete(folder.prefix64) ? update({ folders }) : expand(folder);
}

/** @param {(address: { db: number, key64: string }) => unknown} choose */
export function onKeyChosen(choose) {
  $("names").onclick = (event) => {
    const { key, folder, more } = listedRows()[Number(buttonOf(event)?.value)] ?? {};
    if (key) choose({ db: listedDatabase(), key64: key.key64 });
    if (folder) toggle(folder);
    if (more) expand(more);
  };
}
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
  preferences().separators = $("separators").value;
  clearTimeout(typingTimer);
  typingTimer = window.setTimeout(() => $("filter").checkValidity() && list(), TYPING_PAUSE_MS);
};
$("separators").value = preferences().separators ?? ":/";

watch(["listing", "databases"], showListing);
watch(["listing", "folders", "key"], showNames);
