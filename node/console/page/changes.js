// Saves and deletes the key in the editor. Every change is conditional on what the page has shown.

/** @import { Bytes, Cell, ShownKey, StoredKey } from "./types.js" */
import { ApiError, api, messageOf } from "./api.js";
import { base64url, titleOf } from "./bytes.js";
import { ask, mayDiscard } from "./dialog.js";
import { $, buttonOf, el } from "./dom.js";
import {
  asShown, byIndex, focusKey, fullTitle, isSameKey, isTyped, keyPath, readKey, refreshKey, show,
  showChanged, valueBox,
} from "./editor.js";
import { changeItem } from "./items.js";
import { listedDatabase, relist } from "./names.js";
import { state, update } from "./state.js";
import { toast } from "./toast.js";
import { readable } from "./value.js";

/**
 * Makes a handler that runs one change at a time, and shows its error beside the value.
 * @type {(action: (key: ShownKey) => Promise<unknown>) => (event: Event) => Promise<void>}
 */
const change = (action) => async (event) => {
  event.preventDefault();
  const { key, isChangingKey, caller } = state;
  if (!key || isChangingKey || !caller?.may.write) return;
  update({ isChangingKey: true, keyError: "" });
  try {
    await action(key);
  } catch (error) {
    if (isSameKey(state.key, key)) update({ keyError: messageOf(error) });
    else toast("bad", messageOf(error));
  }
  update({ isChangingKey: false });
};

/**
 * Rethrows any error but a failed condition, for which it returns the key as it is now.
 * @type {(error: unknown, db: number) => ShownKey | null}
 */
function currentOf(error, db) {
  if (!(error instanceof ApiError) || error.status !== 409) throw error;
  return error.body.current ? asShown(error.body.current, db) : null;
}

/** The entered TTL: undefined if the field is empty, and null for none. */
const enteredTtl = () => $("ttl").value ? Number($("ttl").value) * 1000 || null : undefined;

/**
 * A new key gets the name, the type and the TTL that were entered.
 * @type {(key: ShownKey) => ShownKey}
 */
function named(key) {
  if (key.revision) return key;
  const [name, type] = [$("new-name").value, $("new-type").value];
  if (!name) throw new Error("The key needs a name.");
  return { ...key, key: name, key64: base64url(name), type, ttl_ms: enteredTtl() ?? null };
}

/**
 * Edits the item in `row`, or adds one.
 * @type {(shown: ShownKey, row?: Cell[]) => Promise<unknown>}
 */
async function editItem(shown, row) {
  const key = named(shown);
  // The text was typed before the new key got this type.
  if (!valueBox.holds("") && !await mayDiscard()) return;
  if (!await changeItem(key, row)) return Promise.all([refreshKey(), relist()]);
  const found = await readKey(key, byIndex(key.type, key.cursors)).catch((error) => {
    throw new Error(`Saved, but not read again. ${error.message}`, { cause: error });
  });
  if (isSameKey(state.key, shown)) {
    show(found);
    (found ? $("name") : $("prefix")).focus();
  }
  await relist();
  const title = fullTitle(key);
  toast("good", found ? `Saved ${title}.` : `Deleted ${title} with its last item.`);
}

/** @type {(key: ShownKey, mine: Bytes, current: StoredKey | null) => Promise<string>} */
function askAboutConflict(key, mine, current) {
  /** @type {(title: string, text: string) => Element} */
  const side = (title, text) => el("div.stack", el("h3", title),
    el("pre.scroll", { tabindex: 0, role: "group", "aria-label": title }, text));
  const stored = !current ? "(expired or deleted)"
    : current.value == null ? `(a ${current.type}, not shown here)` : readable(current.value);
  const losesTtl = key.ttl_ms !== null && !current?.ttl_ms && enteredTtl() === undefined;
  return ask(key.revision ? "The key was changed after you read it" : "The key exists already", [
    el("p.mono", fullTitle(key)),
    el("div.grid", side("Your value", readable(mine)), side("Stored value", stored)),
    losesTtl && el("p.note.warn", "The key had a TTL. If you overwrite it, it has no TTL and ",
      "never expires. To give it one, cancel and enter it."),
  ], "Discard mine", "Overwrite");
}

/**
 * Writes a string, and asks at each conflict. Resolves to the new revision, if it has written.
 * @type {(shown: ShownKey, key: ShownKey, value: Bytes) => Promise<string | undefined>}
 */
async function write(shown, key, value) {
  const body = { value, ttl_ms: enteredTtl() };
  /** @type {ShownKey | null} */
  let current = key;
  for (;;) {
    const condition = current?.revision ? { revision: current.revision } : { absent: true };
    try {
      /** @type {{ revision: string }} */
      const { revision } = await api("PUT", keyPath(key), { ...body, ...condition });
      return revision;
    } catch (error) {
      current = currentOf(error, key.db);
    }
    const choice = await askAboutConflict(key, value, current);
    if (choice === "Discard mine" && isSameKey(state.key, shown)) show(current);
    if (choice !== "Overwrite") return undefined;
  }
}

/** @param {ShownKey} shown */
async function save(shown) {
  const key = named(shown);
  if (key.value == null) return;
  if (key.type !== "string") return editItem(shown);
  const [value, ttl] = [valueBox.read(), $("ttl").value];
  const revision = await write(shown, key, value);
  if (!revision) return;
  const written = { ...key, value, revision };
  const [found] = await Promise.all([readKey(key).catch(() => written), relist()]);
  if (isSameKey(state.key, shown)) {
    if ($("ttl").value === ttl) $("ttl").value = "";
    $("new-name").value = "";
    // What was typed during the save stays, as a change of the value that was written.
    update({ key: found?.revision === revision ? { ...found, value } : written });
    showChanged(found);
  }
  const hasLostTtl = key.ttl_ms !== null && found?.ttl_ms === null;
  toast("good", `Saved ${fullTitle(key)}.${hasLostTtl ? " It has no TTL." : ""}`);
}

/**
 * Resolves to the answer, or to undefined if the user does not confirm.
 * @type {(key: ShownKey) => Promise<{ undo: object | null } | undefined>}
 */
async function confirmAndDelete(key) {
  /** @param {string} text */
  const confirm = (text) => ask(`Delete this key of database ${key.db}?`, [
    el("pre.scroll", titleOf(key)),
    el("p", text, isTyped() && " What you typed is discarded."),
  ], "Delete");
  /** @type {(need_undo: boolean) => Promise<{ undo: object | null }>} */
  const send = (need_undo) => api("DELETE", keyPath(key), { revision: key.revision, need_undo });
  if (!await confirm("You can undo this for 10 seconds.")) return undefined;
  return send(true).catch(async (error) => {
    if (error.code !== "no_undo") throw error;
    const isConfirmed = await confirm(`${error.message} The deletion cannot be undone.`);
    return isConfirmed ? send(false) : undefined;
  });
}

/** @param {ShownKey} key */
async function remove(key) {
  let answer;
  try {
    answer = await confirmAndDelete(key);
  } catch (error) {
    const current = currentOf(error, key.db);
    if (isSameKey(state.key, key)) showChanged(current);
    relist();
    toast("warn", current ? "Not deleted: the key was changed." : "The key was already deleted.");
  }
  if (!answer) return;
  const wasShown = isSameKey(state.key, key);
  if (wasShown) show(null);
  const button = offerUndo("plain", `Deleted ${fullTitle(key)}.`, key, answer.undo);
  if (wasShown) (button ?? $("prefix")).focus();
  relist();
}

/**
 * @param {string} tone
 * @param {string} text
 * @param {ShownKey} key
 * @param {object | null} body That of the write which reverts the deletion, if there is one.
 */
const offerUndo = (tone, text, key, body) =>
  toast(tone, text, body ? { label: "Undo", action: () => undo(key, body) } : undefined);

/** @type {(key: ShownKey, body: object) => Promise<void>} */
async function undo(key, body) {
  try {
    await api("PUT", keyPath(key), body);
  } catch (error) {
    if (error instanceof ApiError && error.status === 409) {
      toast("bad", `Not restored: ${fullTitle(key)} exists again.`);
    } else {
      offerUndo("bad", `Undo of ${fullTitle(key)}: ${messageOf(error)}`, key, body)?.focus();
    }
    return;
  }
  const [found] = await Promise.all([readKey(key).catch(() => null), relist()]);
  // The key is shown only if it replaces no other.
  if (found && !state.key && key.db === listedDatabase()) {
    show(found);
    focusKey();
  }
  toast("good", `Restored ${fullTitle(key)}.`);
}

$("key").onsubmit = change(save);
$("delete").onclick = change(remove);
$("add-item").onclick = (event) => $("ttl").reportValidity() && change(editItem)(event);
$("items").onclick = (event) => {
  const row = state.key?.rows?.[Number(buttonOf(event)?.value)];
  if (row) change((key) => editItem(key, row))(event);
};
