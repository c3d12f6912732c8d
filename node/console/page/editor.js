// The right side of the key browser: one key of one database. Only `show` replaces what was typed,
// and its callers ask first.

/** @import { KeyAddress, ShownKey, StoredKey } from "./types.js" */
import { ApiError, api, messageOf, query } from "./api.js";
import { titleOf } from "./bytes.js";
import { pager, refuseLines } from "./controls.js";
import { mayDiscard } from "./dialog.js";
import { $, el, facts, render, showOnly } from "./dom.js";
import { age, count, size } from "./format.js";
import { itemTable } from "./items.js";
import { listedDatabase, relist } from "./names.js";
import { drafts, serverTime, state, update, watch } from "./state.js";
import { toast } from "./toast.js";
import { ValueBox } from "./value.js";

export const valueBox = new ValueBox($("value"), (format, hint) => {
  $("format").value = format;
  render($("format-hint"), hint);
});

// An answer counts only if no other key was asked for or shown since.
let turn = 0;

/** @param {KeyAddress} address */
export const keyPath = ({ db, key64 }) => `key?${query({ db, key64 })}`;
/** @param {ShownKey} key */
export const fullTitle = (key) => `${titleOf(key)} in database ${key.db}`;
/** @type {(one: KeyAddress | null, other: KeyAddress) => boolean} */
export const isSameKey = (one, other) => one?.db === other.db && one.key64 === other.key64;

/** @type {(found: StoredKey, db: number, cursors?: string[]) => ShownKey} */
export const asShown = (found, db, cursors = []) =>
  ({ ...found, db, cursors, at_ms: serverTime() });

export const isTyped = () => !!state.key
  && (!valueBox.holds(state.key.value ?? "") || !!$("ttl").value || !!$("new-name").value);

const mayLeave = async () => !isTyped() || await mayDiscard();

/** @param {ShownKey | null} key */
export function show(key) {
  turn++;
  const value = key?.value ?? "";
  // The chosen format stays while the bytes do.
  if (!key || !isSameKey(state.key, key) || !valueBox.holds(value)) valueBox.fill(value);
  if (!key || !isSameKey(state.key, key) || String(key.cursors) !== String(state.key?.cursors)) {
    $("items").replaceChildren();
  }
  $("ttl").value = $("new-name").value = "";
  $("new-type").value = "string";
  update({ key, keyError: "" });
}

/**
 * Resolves to null if the key does not exist.
 * @type {(address: KeyAddress, cursors?: string[]) => Promise<ShownKey | null>}
 */
export async function readKey({ db, key64 }, cursors = []) {
  try {
    const path = `key?${query({ db, key64, cursor: cursors.at(-1) })}`;
    return asShown(await api("GET", path), db, cursors);
  } catch (error) {
    if (error instanceof ApiError && error.code === "no_such_key") return null;
    throw error;
  }
}

/**
 * The cursors of a list or sorted set without their revision: indexes in the key as it is now.
 * @type {(type: string | undefined, cursors: string[]) => string[]}
 */
export const byIndex = (type, cursors) =>
  type === "list" || type === "zset" ? cursors.map((cursor) => cursor.split("-")[0]) : cursors;

/**
 * Reads a key and shows it. It asks after the read, during which the user can still type.
 * @type {(address: KeyAddress, cursors?: string[]) => Promise<boolean>}
 */
export async function openKey(address, cursors = []) {
  const own = ++turn;
  try {
    const found = await readKey(address, cursors);
    if (own !== turn) return false;
    if (!found) {
      toast("warn", `The key does not exist in database ${address.db}.`);
      if (isSameKey(state.key, address) && !isTyped()) show(null);
      relist();
    }
    if (!found || !await mayLeave()) return false;
    show(found);
    return true;
  } catch (error) {
    const hasMoved = error instanceof ApiError && error.code === "changed";
    const now = byIndex(state.key?.type, cursors);
    const offer = { label: "Show that page as it is now", action: () => openKey(address, now) };
    toast("bad", messageOf(error), hasMoved ? offer : undefined);
    return false;
  }
}

/** Shows a key that the user has chosen. On a narrow screen, it is below the list. */
export function focusKey() {
  $("name").focus({ preventScroll: true });
  $("key").scrollIntoView({ block: "nearest" });
}

export async function closeKey() {
  if (await mayLeave()) show(null);
}

/**
 * Shows what has become of the key. Typed text stays, and its save meets the conflict.
 * @param {ShownKey | null} found
 */
export function showChanged(found) {
  if (!isTyped()) return show(found);
  if (found?.revision === state.key?.revision) return;
  const what = found ? "was changed" : "has expired or was deleted";
  update({ keyError: `The key ${what} after you read it. What you typed is not saved.` });
}

/** Reads the shown key again. */
export async function refreshKey() {
  const { key } = state;
  if (!key?.revision) return;
  const own = turn;
  try {
    const found = await readKey(key, byIndex(key.type, key.cursors));
    if (own !== turn || key !== state.key) return;
    showChanged(found);
    if (!state.key) toast("warn", `The key ${fullTitle(key)} no longer exists.`);
  } catch (error) {
    const keyError = `The key may have changed. ${messageOf(error)}`;
    if (key === state.key) update({ keyError });
  }
}

function showFacts() {
  const { key } = state;
  if (!key?.revision) return render($("facts"));
  const isNumber = typeof key.value === "string" && /^-?\d+(\.\d+)?$/.test(key.value);
  const left = key.ttl_ms === null ? null : key.at_ms + key.ttl_ms - serverTime();
  render($("facts"), facts({
    Database: key.db,
    Type: isNumber ? "string, a number" : key.type,
    ...key.rows ? { Length: count(key.length) } : { Size: size(key.bytes) },
    Revision: key.revision,
    TTL: left === null ? "none" : left > 0 ? age(left) : "has ended",
  }));
}

function showKey() {
  const { key, caller, keyError, isChangingKey } = state;
  showOnly({ key, "no-key": !key });
  for (const id of ["new", "save", "add-item", "delete"]) {
    $(id).ariaDisabled = String(isChangingKey);
  }
  if (!key) return;
  const [isNew, mayWrite] = [!key.revision, !!caller?.may.write];
  const isString = isNew ? $("new-type").value === "string" : !key.rows;
  const isEditable = isString && key.value != null;
  render($("name"), isNew ? `New key in database ${key.db}` : titleOf(key));
  render($("other-database"), key.db !== listedDatabase()
    && `This key is in database ${key.db}. The list shows database ${listedDatabase()}.`);
  render($("items"), key.rows ? itemTable(key, mayWrite)
    : key.value == null && el("p.empty", "The value is above 64 KiB. Download it to see it."));
  pager($("item-pages"), key, (cursors) => openKey(key, cursors));
  render($("key-error"), keyError);
  $("value").readOnly = !mayWrite;
  $("new-name").readOnly = isChangingKey;
  $("ttl").placeholder = isNew ? "none" : "unchanged";
  $("download").href = `/api/v1/key/download?${query({ db: key.db, key64: key.key64 })}`;
  showOnly({
    naming: isNew,
    editor: isEditable,
    "show-as": isEditable,
    expiry: mayWrite && (isNew || isEditable),
    save: mayWrite && isEditable,
    "add-item": mayWrite && !isString,
    reload: !isNew,
    download: !isNew && isString,
    delete: !isNew && mayWrite,
  });
}

$("format").onchange = () => {
  try {
    valueBox.changeFormat($("format").value);
    update({ keyError: "" });
  } catch (error) {
    $("format").value = valueBox.format;
    update({ keyError: messageOf(error) });
  }
};
$("new-type").onchange = showKey;
$("reload").onclick = () => state.key && openKey(state.key);
$("new").onclick = async () => {
  if (state.isChangingKey || !await mayLeave()) return;
  const empty = { key: "", key64: "", type: "string", revision: "", ttl_ms: null, value: "" };
  show(asShown(empty, listedDatabase()));
  $("new-name").focus();
};
refuseLines($("new-name"), "A command can create a key of such a name.");
drafts.add(isTyped);
watch(["key", "caller", "keyError", "isChangingKey", "listing"], showKey);
watch(["key", "now"], showFacts);
