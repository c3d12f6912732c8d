// The key browser: the chosen key. Every change is conditional on the revision that the page shows.

import { FORMATS, base64url, binaryOf, formatOf, titleOf } from "./bytes.js";
import { $, api, count, el, facts, micros, render, size, toast, updates } from "./console.js";
import { ask, pager, query } from "./controls.js";
import { changeItem, itemTable } from "./items.js";
import { list, listedDatabase, markKey, onKeyChosen, relist } from "./names.js";

let may = {};
let shown; // The key as read, with `db` and `cursors`. A new key has no `revision`.
let draft; // The bytes that the editor was last filled with.
let filled; // { format, text }: how it shows them.
let readTurn = 0;
let isBusy = false;
let wasOpen = false;

function fill(bytes, format = formatOf(bytes)) {
  filled = { format, text: FORMATS[format].show(bytes) };
  draft = bytes;
  $("format").value = format;
  $("value").value = filled.text;
}

const isTyped = () => $("value").value !== filled.text;
const edited = () => isTyped() ? FORMATS[filled.format].read($("value").value) : draft;

const mayLeave = () => !shown || !isTyped() && binaryOf(draft) === binaryOf(shown.value ?? "")
  || ask("Discard your changes?", el("p", "The value has not been saved."), "Discard");

const address = ({ db, key64 }, cursors) => query({ db, key64 }, cursors);

function show(key) {
  readTurn++;
  shown = key && { cursors: [], ...key };
  $("key").hidden = !key;
  $("no-key").hidden = !!key;
  markKey(key);
  if (wasOpen) history.replaceState(null, "", key?.revision ? `#keys/${key.db}/${key.key64}` : "#keys");
  if (!key) return;
  const { revision, type, value, rows } = key;
  const isEditable = value != null;
  fill(value ?? "");
  render($("name"), revision ? titleOf(key) : `New key in database ${key.db}`);
  const isNumber = typeof value === "string" && /^-?\d+(\.\d+)?$/.test(value);
  render($("facts"), revision && facts({
    Type: isNumber ? "string, a number" : type,
    ...rows ? { Length: count(key.length) } : { Size: size(key.bytes) },
    Revision: revision,
    TTL: key.ttl_ms === null ? "none" : micros(key.ttl_ms * 1000),
  }));
  $("items").replaceChildren();
  render($("items"), rows ? itemTable(key, may.write)
    : !isEditable && el("p.empty", "The value is above 64 KiB. Download it to see it."));
  pager($("item-pages"), shown, (cursors) => read(key, cursors));
  render($("key-error"));
  $("ttl").value = $("new-name").value = "";
  $("new-type").value = "string";
  $("value").readOnly = !may.write;
  $("download").href = `/api/v1/key/download?${address(key)}`;
  const visible = {
    naming: !revision, editor: isEditable, expiry: may.write, save: isEditable && may.write,
    reload: revision, download: revision && !rows, delete: revision && may.write,
    "add-item": rows && may.write,
  };
  for (const [id, isVisible] of Object.entries(visible)) $(id).hidden = !isVisible;
}

/** The cursors of a list or sorted set without their revision: indexes in the key as it is now. */
const byIndex = ({ type }, cursors) =>
  type === "list" || type === "zset" ? cursors.map((cursor) => cursor.split("-")[0]) : cursors;

/** Reads and shows a key. Resolves to whether it did. */
async function read(key, cursors = []) {
  const turn = ++readTurn;
  try {
    const found = await api("GET", `key?${address(key, cursors)}`);
    if (turn !== readTurn) return false;
    show({ ...found, db: key.db, cursors });
    return true;
  } catch (error) {
    const button = error.code === "changed" && el("button", "Show that page as it is now");
    if (button) button.onclick = () => read(key, byIndex(key, cursors));
    toast("bad", error.message, button);
    if (error.status === 404) relist();
    return false;
  }
}

/** Runs one change at a time, and shows its error beside the value. */
const change = (action) => async (event) => {
  event.preventDefault();
  if (isBusy) return;
  isBusy = true;
  render($("key-error"));
  await action(shown).catch((error) => render($("key-error"), error.message));
  isBusy = false;
};

/** Rethrows any error but a failed condition, for which it returns the key as it is now. */
function currentOf(error) {
  if (error.status !== 409) throw error;
  return error.body.current;
}

function askAboutConflict(key, mine, current) {
  const side = (title, text) => el("div.stack", el("h3", title),
    el("pre.scroll", { tabindex: 0, role: "group", "aria-label": title }, text));
  const text = (bytes) => FORMATS[formatOf(bytes)].show(bytes);
  const stored = !current ? "(deleted)"
    : current.value == null ? `(a ${current.type}, not shown here)` : text(current.value);
  return ask(key.revision ? "The key was changed after you read it" : "The key exists already",
    el("div.grid", side("Your value", text(mine)), side("Stored value", stored)),
    "Discard mine", "Overwrite");
}

/** A new key gets the name and the type that were entered. */
function named(key) {
  if (key.revision) return key;
  const name = $("new-name").value;
  if (!name) throw new Error("The key needs a name.");
  return { ...key, key: name, key64: base64url(name), type: $("new-type").value };
}

/** Edits the item in `row`, or adds one. */
async function editItem(key, row) {
  if (!await changeItem(key, row, (body) => api("PATCH", `key?${address(key)}`, body))) return;
  const cursors = byIndex(key, key.cursors ?? []);
  const found = await api("GET", `key?${address(key, cursors)}`).catch((error) => {
    if (error.status !== 404) throw error;
  });
  show(found && { ...found, db: key.db, cursors });
  await relist();
  toast("good", found ? `Saved ${titleOf(key)}.` : `Deleted ${titleOf(key)} with its last item.`);
  (found ? $("name") : $("prefix")).focus();
}

async function save(shownKey) {
  if (!may.write || shownKey.value == null) return;
  const key = named(shownKey);
  if (key.type !== "string") return editItem(key);
  const ttl = $("ttl").value;
  const body = { value: edited(), ...ttl && { ttl_ms: ttl * 1000 || null } };
  for (let current = key; ;) {
    const condition = current?.revision ? { revision: current.revision } : { absent: true };
    try {
      await api("PUT", `key?${address(key)}`, { ...body, ...condition });
      break;
    } catch (error) {
      current = currentOf(error);
      const choice = await askAboutConflict(key, body.value, current);
      if (choice === "Discard mine") show(current && { ...current, db: key.db });
      if (choice !== "Overwrite") return;
    }
  }
  await Promise.all([read(key), relist()]);
  toast("good", `Saved ${titleOf(key)}.`);
}

async function remove(key) {
  const confirm = (text) => ask("Delete this key?", [el("pre.scroll", titleOf(key)), el("p", text)],
    "Delete");
  const send = (need_undo) =>
    api("DELETE", `key?${address(key)}`, { revision: key.revision, need_undo });
  if (!await confirm("You can undo this for 10 seconds.")) return;
  let answer;
  try {
    answer = await send(true).catch(async (error) => {
      if (error.status !== 422) throw error;
      return await confirm(`${error.message} The deletion cannot be undone.`) && send(false);
    });
  } catch (error) {
    const current = currentOf(error);
    show(current && { ...current, db: key.db });
    relist();
    return toast("warn", current ? "Not deleted: the key was changed. This is its new value."
      : "The key was already deleted.");
  }
  if (!answer) return;
  show(null);
  const button = answer.undo && el("button", "Undo");
  toast("plain", `Deleted ${titleOf(key)}.`, button);
  (button || $("prefix")).focus();
  if (button) button.onclick = change(() => undo(key, answer.undo, button));
  relist();
}

async function undo(key, body, button) {
  try {
    await api("PUT", `key?${address(key)}`, body);
  } catch (error) {
    if (error.status === 409) return toast("bad", "Not restored: the key exists again.");
    toast("bad", error.message, button);
    return button.focus();
  }
  await Promise.all([read(key), relist()]);
  toast("good", `Restored ${titleOf(key)}.`);
  $("name").focus();
}

$("key").onsubmit = change(save);
$("delete").onclick = change(remove);
$("add-item").onclick = change((key) => editItem(named(key)));
$("items").onclick = (event) => {
  const row = shown.rows?.[event.target.closest("button")?.value];
  if (row) change((key) => editItem(key, row))(event);
};
$("new-type").onchange = () => {
  const isString = $("new-type").value === "string";
  $("editor").hidden = $("save").hidden = !isString;
  $("add-item").hidden = isString;
};
$("reload").onclick = async () => await mayLeave() && read(shown);
$("format").onchange = () => {
  try {
    // Typed text is kept as it is, so a JSON value can be replaced with one that is not JSON.
    const format = $("format").value;
    fill(isTyped() && filled.format === "json" ? $("value").value : edited(), format);
    render($("key-error"));
  } catch (error) {
    $("format").value = filled.format;
    render($("key-error"), error.message);
  }
};
$("new").onclick = async () => {
  if (!await mayLeave()) return;
  show({ db: listedDatabase(), value: "" });
  $("new-name").focus();
};
onKeyChosen(async (key) => await mayLeave() && await read(key) && $("name").focus());
/** Lists the keys, and shows the one that the address names. */
async function open() {
  const [, db, key64] = location.hash.match(/^#keys\/(\d+)\/([\w-]+)$/) ?? [];
  const isLinked = key64 && (Number(db) !== shown?.db || key64 !== shown.key64);
  if (isLinked) $("database").value = db;
  await (isLinked ? list() : relist());
  if (isLinked && await mayLeave()) await read({ db: Number(db), key64 });
}

addEventListener("hashchange", () => wasOpen && /^#keys\//.test(location.hash) && open());
updates.addEventListener("view", ({ detail }) => {
  may = detail.may;
  $("browser").hidden = !may.read;
  $("no-keys").hidden = may.read;
  $("new").hidden = !may.read || !may.write;
  const isOpen = detail.view === "keys" && may.read;
  if (isOpen && !wasOpen) open();
  wasOpen = isOpen;
});
