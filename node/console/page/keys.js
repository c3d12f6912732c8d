// The key browser. Every change is conditional on the revision that the page shows.
// "Bytes" are as in the API: a string if they are UTF-8, else { b64 }.

import {
  $, api, capital, count, el, facts, micros, render, size, table, toast, updates,
} from "./console.js";

const TYPING_PAUSE_MS = 250;
const JSON_TOKEN = /"(?:[^"\\]|\\.)*"|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s{}[\],:]+/g;

let may = {};
let listing; // { db, prefix, cursors, keys, cursor }; `cursors` lead to the page shown.
let shown; // The key as read, with `db` and `cursors`. A new key has no `revision`.
let draft; // The bytes that the editor was last filled with.
let filled; // { format, text }: how it shows them.
let listTurn = 0;
let readTurn = 0;
let isBusy = false;
let typingTimer;
let wasOpen = false;

/** The bytes as a string with one character for each. */
const binaryOf = (bytes) => typeof bytes === "string"
  ? Array.from(new TextEncoder().encode(bytes), (byte) => String.fromCharCode(byte)).join("")
  : atob(bytes.b64);

function bytesOf(binary) {
  try {
    return decodeURIComponent(binary.replace(/[^]/g, (byte) => `%${hexOf(byte)}`));
  } catch {
    return { b64: btoa(binary) };
  }
}

const hexOf = (character) => character.charCodeAt(0).toString(16).padStart(2, "0");

/** The bytes on one line, with escapes for those that are invisible or reorder text. */
function printable(bytes) {
  const escape = (binary) => binary.replace(/[^ -~]/g, (byte) => `\\x${hexOf(byte)}`);
  if (typeof bytes !== "string") return escape(binaryOf(bytes));
  return bytes.replace(/[\p{Cc}\p{Bidi_Control}]/gu, (found) => escape(binaryOf(found)));
}

// A backslash, and what has no shape of its own: invisible characters, and spaces that could be missed.
const AMBIGUOUS = /\\|[\p{C}\p{Default_Ignorable_Code_Point}]|(?! )\p{Z}|^ | $|(?<= ) /gu;
const SCRIPTS = [/\p{sc=Latin}/u, /\p{sc=Cyrillic}/u, /\p{sc=Greek}/u];

/** The name of a key, with escapes for all that could make it look like another. */
function titleOf({ key }) {
  const escape = (binary) => Array.from(binary, (byte) => `\\x${hexOf(byte)}`).join("");
  const hasTwins = (word) => word !== word.normalize("NFKC")
    || SCRIPTS.filter((script) => script.test(word)).length > 1;
  if (typeof key !== "string" || key.match(/[\p{L}\p{M}]+/gu)?.some(hasTwins)) {
    return binaryOf(key).replace(/[^ -~]|\\|^ | $|(?<= ) /g, escape);
  }
  return key.replace(AMBIGUOUS, (found) => escape(binaryOf(found))) || "(empty name)";
}

/** Works on tokens, because parsing would round large numbers. Throws if `text` is not JSON. */
function layOutJson(text, isIndented) {
  JSON.parse(text);
  let depth = 0;
  const newLine = (change) => `\n${"  ".repeat(Math.min(depth += change, 20))}`;
  return text.match(JSON_TOKEN).map((token) => {
    if (!isIndented) return token;
    if (token === "{" || token === "[") return token + newLine(1);
    if (token === "}" || token === "]") return newLine(-1) + token;
    return token === "," ? token + newLine(0) : token === ":" ? ": " : token;
  }).join("");
}

// Both directions throw if the format does not fit. A text area would change a carriage return.
const FORMATS = {
  text: {
    show(bytes) {
      if (typeof bytes !== "string" || /[^\P{Cc}\t\n]/u.test(bytes)) {
        throw new Error("The value has bytes that only hex can show.");
      }
      return bytes;
    },
    read: (text) => text,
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

/** The most readable format that gives the same bytes back. */
const formatOf = (bytes) => ["json", "text"].find((name) => {
  if (name === "json" && !/^[{[]/.test(bytes.b64 ?? bytes)) return false;
  try {
    return FORMATS[name].read(FORMATS[name].show(bytes)) === bytes;
  } catch {
    return false;
  }
}) ?? "hex";

function fill(bytes, format = formatOf(bytes)) {
  filled = { format, text: FORMATS[format].show(bytes) };
  draft = bytes;
  $("format").value = format;
  $("value").value = filled.text;
}

const isTyped = () => $("value").value !== filled.text;
const edited = () => isTyped() ? FORMATS[filled.format].read($("value").value) : draft;

/** Asks in a dialog. Resolves to the label of the chosen button, or to "" for Cancel. */
function ask(question, content, ...choices) {
  const dialog = $("dialog");
  dialog.replaceChildren(el("div.stack", el("h2", { id: "question" }, question), content,
    el("div.row", el("button", { autofocus: "" }, "Cancel"), choices.map((value, index) =>
      el(index === choices.length - 1 ? "button.solid.bad" : "button", { value }, value)))));
  dialog.onclick = ({ target }) => void (target.matches("button") && dialog.close(target.value));
  dialog.returnValue = "";
  dialog.showModal();
  // The event of an earlier question can arrive after this one has opened.
  return new Promise((resolve) => dialog.onclose = () => void (dialog.open || resolve(dialog.returnValue)));
}

const mayLeave = () => !shown || !isTyped() && binaryOf(draft) === binaryOf(shown.value ?? "")
  || ask("Discard your changes?", el("p", "The value has not been saved."), "Discard");

/** Shows Previous and Next. `go` gets the cursors that lead to the wanted page. */
function pager(parent, { cursors, cursor }, go) {
  const button = (label, isOn) => el("button", { type: "button", "aria-disabled": !isOn }, label);
  render(parent, (cursor || cursors.length > 0) && [button("Previous", cursors.length),
    button("Next", cursor), el("span.dim", `Page ${cursors.length + 1}`)]);
  parent.onclick = ({ target }) => {
    if (!target.matches("button:not([aria-disabled=true])")) return;
    go(target === parent.firstChild ? cursors.slice(0, -1) : [...cursors, cursor]);
  };
}

const query = (parameters, cursors = []) =>
  new URLSearchParams({ ...parameters, ...cursors.length && { cursor: cursors.at(-1) } });
const address = ({ db, key64 }, cursors) => query({ db, key64 }, cursors);

async function list(cursors = []) {
  const turn = ++listTurn;
  const range = { db: Number($("database").value), prefix: $("prefix").value };
  const page = await api("GET", `keys?${query(range, cursors)}`)
    .catch((error) => ({ keys: [], error }));
  if (turn !== listTurn) return;
  if (String(cursors) !== String(listing?.cursors)) $("names").scrollTop = 0;
  listing = { ...range, ...page, cursors };
  const { keys, cursor, error } = page;
  let text = `${keys.length} ${keys.length === 1 ? "key" : "keys"}`;
  if (cursor || cursors.length) text += " on this page";
  else if (!keys.length) text = range.prefix ? "No key has this prefix." : "The database is empty.";
  const hint = error?.status === 403 ? " Enter a prefix that this user may read." : "";
  $("listed").className = error ? "note bad" : keys.length ? "dim small" : "empty";
  render($("listed"), error ? error.message + hint : text);
  pager($("pages"), listing, list);
  showNames();
}

/** The list is one stop for the Tab key; the arrow keys move within it. */
function showNames() {
  const { db, keys } = listing;
  const current = keys.findIndex(({ key64 }) => db === shown?.db && key64 === shown.key64);
  render($("names"), keys.map((key, index) => el("li", el("button", {
    value: index, tabindex: index === Math.max(current, 0) ? 0 : -1,
    "aria-current": index === current,
  }, el("span.mono", titleOf(key)), el("span.dim.small", key.type)))));
}

const cell = (bytes) => bytes.start === undefined ? printable(bytes)
  : [printable(bytes.start), el("span.dim", `… ${size(bytes.bytes)} in all`)];

function show(key) {
  readTurn++;
  shown = key && { cursors: [], ...key };
  $("key").hidden = !key;
  $("no-key").hidden = !!key;
  showNames();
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
  render($("items"), rows
    ? table("Items", key.columns.map(capital), rows.map((row) => row.map(cell)))
    : !isEditable && el("p.empty", "The value is above 64 KiB. Download it to see it."));
  pager($("item-pages"), shown, (cursors) => read(key, cursors));
  render($("key-error"));
  $("ttl").value = $("new-name").value = "";
  $("value").readOnly = !may.write;
  $("download").href = `/api/v1/key/download?${address(key)}`;
  const visible = {
    naming: !revision, editor: isEditable, expiry: may.write, save: isEditable && may.write,
    reload: revision, download: revision && !rows, delete: revision && may.write,
  };
  for (const [id, isVisible] of Object.entries(visible)) $(id).hidden = !isVisible;
}

/** Reads and shows a key. Resolves to whether it did. */
async function read(key, cursors = []) {
  const turn = ++readTurn;
  try {
    const found = await api("GET", `key?${address(key, cursors)}`);
    if (turn !== readTurn) return false;
    show({ ...found, db: key.db, cursors });
    return true;
  } catch (error) {
    toast("bad", error.message);
    if (error.status === 404) list(listing.cursors);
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

async function save(key) {
  if (!may.write || key.value == null) return;
  if (!key.revision) {
    const name = $("new-name").value;
    if (!name) throw new Error("The key needs a name.");
    const key64 = btoa(binaryOf(name)).replace(/[+/=]/g, (c) => ({ "+": "-", "/": "_" })[c] ?? "");
    key = { ...key, key: name, key64 };
  }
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
  await Promise.all([read(key), list(listing.cursors)]);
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
    list(listing.cursors);
    return toast("warn", current ? "Not deleted: the key was changed. This is its new value."
      : "The key was already deleted.");
  }
  if (!answer) return;
  show(null);
  const button = answer.undo && el("button", "Undo");
  toast("plain", `Deleted ${titleOf(key)}.`, button);
  (button || $("prefix")).focus();
  if (button) button.onclick = change(() => undo(key, answer.undo, button));
  list(listing.cursors);
}

async function undo(key, body, button) {
  try {
    await api("PUT", `key?${address(key)}`, body);
  } catch (error) {
    if (error.status === 409) return toast("bad", "Not restored: the key exists again.");
    toast("bad", error.message, button);
    return button.focus();
  }
  await Promise.all([read(key), list(listing.cursors)]);
  toast("good", `Restored ${titleOf(key)}.`);
  $("name").focus();
}

$("key").onsubmit = change(save);
$("delete").onclick = change(remove);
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
  if (!listing || !await mayLeave()) return;
  show({ db: listing.db, value: "" });
  $("new-name").focus();
};
$("names").onclick = async ({ target }) => {
  const key = listing.keys[target.closest("button")?.value];
  if (key && await mayLeave() && await read({ ...key, db: listing.db })) $("name").focus();
};
$("names").onkeydown = (event) => {
  const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
  if (!step) return;
  event.preventDefault();
  $("names").children[Number(event.target.value) + step]?.firstChild.focus();
};
$("filter").onsubmit = (event) => {
  event.preventDefault();
  clearTimeout(typingTimer);
  list();
};
$("filter").oninput = () => {
  clearTimeout(typingTimer);
  typingTimer = setTimeout(() => $("filter").checkValidity() && list(), TYPING_PAUSE_MS);
};

/** Lists the keys, and shows the one that the address names. */
async function open() {
  const [, db, key64] = location.hash.match(/^#keys\/(\d+)\/([\w-]+)$/) ?? [];
  const isLinked = key64 && (Number(db) !== shown?.db || key64 !== shown.key64);
  if (isLinked) $("database").value = db;
  await list(isLinked ? [] : listing?.cursors);
  if (isLinked && listing && await mayLeave()) await read({ db: Number(db), key64 });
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
