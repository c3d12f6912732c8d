// The items of a collection: their table, and the dialog that adds, edits or removes one.

/** @import { Bytes, Cell, Content, ShownKey } from "./types.js" */
import { ApiError, api, messageOf, query } from "./api.js";
import { printable } from "./bytes.js";
import { moveByArrows } from "./controls.js";
import { ask, mayDiscard } from "./dialog.js";
import { $, el, render, table } from "./dom.js";
import { capital, count, several, size } from "./format.js";
import { drafts } from "./state.js";
import { ValueBox, textFormatOf } from "./value.js";

/** @typedef {{ label: Element, box: ValueBox, initial: Bytes }} Field */
/** @typedef {{ action: string, condition: object }} Change */
/** @typedef {{ text: Content, choice?: string, change?: Change }} Remedy */

/** @type {Record<string, Record<string, string>>} The fields of a new item. */
const NEW_ITEMS = {
  hash: { field: "", value: "" },
  list: { value: "" },
  set: { member: "" },
  zset: { member: "", score: "0" },
  stream: { id: "*", field: "", value: "" },
};
/** @type {Record<string, string>} */
const FORMAT_LABELS = { hex: ", in hex", crlf: ", with CRLF", escaped: ", with escapes" };

/** @type {(bytes: Cell) => bytes is { start: Bytes, bytes: number }} */
const isCut = (bytes) => typeof bytes !== "string" && "start" in bytes;
/** @param {Cell} bytes */
const cell = (bytes) => !isCut(bytes) ? printable(bytes)
  : [printable(bytes.start), el("span.dim", `… ${size(bytes.bytes)} in all`)];

/**
 * A button has the index of its row. An item whose name is cut has none.
 * @type {(key: ShownKey, mayWrite: boolean) => Element}
 */
export function itemTable({ type, columns = [], rows = [] }, mayWrite) {
  const first = rows.findIndex(([name]) => !isCut(name));
  /** @type {(row: Cell[], index: number) => Content} */
  const button = ([name], index) => !isCut(name) && el("button", {
    type: "button", value: index, tabindex: index === first ? 0 : -1,
  }, type === "stream" ? "Remove" : "Edit", el("span.unseen", ` row ${index + 1}`));
  return table("Items", [...columns.map(capital), ...mayWrite ? [el("span.unseen", "Change")] : []],
    rows.map((row, index) => [
      ...row.map((bytes, column) => el(`div.${columns[column]}`, cell(bytes))),
      ...mayWrite ? [button(row, index)] : [],
    ]));
}

/**
 * Enter goes to the next field, or submits. It breaks the line with Shift, or in several lines.
 * @param {KeyboardEvent} event
 */
function onEnter(event) {
  const areas = [...$("dialog").querySelectorAll("textarea")];
  const index = areas.findIndex((area) => area === event.target);
  if (event.key !== "Enter" || event.shiftKey || event.isComposing) return;
  if (areas[index].value.includes("\n") && !event.ctrlKey && !event.metaKey) return;
  event.preventDefault();
  if (event.repeat) return;
  const next = areas.at(index + 1);
  next?.focus();
  next?.select();
  if (!next) [...$("dialog").querySelectorAll("button")].at(-1)?.click();
}

/** @type {(name: string, initial: Bytes) => Field} */
function fieldOf(name, initial) {
  const area = Object.assign(document.createElement("textarea"), {
    rows: name === "value" ? 4 : 1, spellcheck: false, autofocus: true, onkeydown: onEnter,
  });
  const title = el("span");
  const box = new ValueBox(area, (format, hint) =>
    render(title, capital(name), FORMAT_LABELS[format], hint && `. ${hint}`));
  box.fill(initial, textFormatOf(initial));
  return { label: el("label", title, area), box, initial };
}

/**
 * @param {ShownKey} key
 * @param {Cell[]} [row]
 * @returns {{ question: string, text?: Content, fields: Field[], choices: string[] }}
 */
function formOf({ type, columns = [] }, row) {
  if (!row) {
    const fields = Object.entries(NEW_ITEMS[type]).map(([name, bytes]) => fieldOf(name, bytes));
    return { question: "Add an item", fields, choices: ["Add"] };
  }
  const name = el("pre.scroll", { tabindex: 0 }, `${capital(columns[0])} `, cell(row[0]));
  const last = row[row.length - 1];
  if (type === "stream" || isCut(last)) {
    const reason = type === "stream" ? "All fields of the entry are removed."
      : "Its value is above 4 KiB. A command can replace it.";
    const text = [name, el("p", reason)];
    return { question: "Remove this item?", text, fields: [], choices: ["Remove"] };
  }
  const fields = [fieldOf(columns[row.length - 1], last)];
  return { question: "Edit the item", text: name, fields, choices: ["Remove", "Save"] };
}

/**
 * A change depends only on its own item, unless it would take effect twice if it were sent twice.
 * @param {ShownKey} key
 * @param {string} action
 * @param {Cell} [previous] The last cell of the item's row.
 */
function conditionOf({ type, revision, ttl_ms }, action, previous) {
  if (!revision) return { absent: true, ttl_ms };
  if (previous === undefined) {
    return type === "list" || type === "stream" ? { revision } : { present: true };
  }
  if (type === "stream") return { present: true };
  return isCut(previous) || type === "list" && action === "remove"
    ? { revision } : { revision, previous };
}

/**
 * What has kept a change from being made, and the change that the user may choose instead.
 * @param {ShownKey} key
 * @param {string} action
 * @param {Cell | undefined} previous
 * @param {ApiError} conflict
 * @returns {Remedy}
 */
function remedyOf({ type, revision, length }, action, previous, { body: { current, stored } }) {
  /** @type {(text: Content, choice: string, condition: object, own?: string) => Remedy} */
  const offer = (text, choice, condition, own = action) =>
    ({ text, choice, change: { action: own, condition } });
  if (!current) {
    const text = "The key has expired or was deleted.";
    if (action === "remove") return { text };
    const outlook = "A new one gets only this item, and no TTL.";
    return offer(`${text} ${outlook}`, "Create the key", { absent: true }, "add");
  }
  if (current.type !== type) return { text: `The key is now a ${current.type}.` };
  if (action === "add") {
    const items = several(current.length ?? 0, "item");
    const text = revision ? `The key was changed: it has ${items}, and had ${count(length)}.`
      : `The key exists already, with ${items}. It keeps its TTL.`;
    return offer(text, "Add anyway", { present: true });
  }
  if (stored === null) {
    const text = "The item no longer exists.";
    return action === "remove" ? { text } : offer(text, "Add again", { present: true }, "add");
  }
  if (stored !== undefined) {
    const text = ["The item was changed after you read it. It is now:",
      el("pre.scroll", { tabindex: 0 }, cell(stored))];
    return offer(text, action === "remove" ? "Remove anyway" : "Overwrite",
      isCut(stored) ? { revision: current.revision } : { revision, previous: stored });
  }
  const text = "The key was changed after you read it.";
  if (type !== "list") return offer(text, "Remove anyway", { present: true });
  return previous === undefined || isCut(previous) ? { text }
    : offer(`${text} Its items may have moved.`, "Remove anyway", { revision, previous });
}

/**
 * The cells of a request. Lists and sets have no name for a new item.
 * @type {(type: string, action: string, row: Cell[] | undefined, fields: Field[]) => Cell[]}
 */
function itemOf(type, action, row, fields) {
  const isNamed = row && (action !== "add" || type === "hash" || type === "zset");
  const typed = action === "remove" ? [] : fields.map(({ box }) => box.read());
  return isNamed ? [row[0], ...typed] : typed;
}

/**
 * Asks how to change `row` of `key`, or for a new item, until that is done or the user gives up.
 * @param {ShownKey} key
 * @param {Cell[]} [row]
 * @returns {Promise<boolean>} Whether it is done.
 */
export async function changeItem(key, row) {
  const { question, text, fields, choices } = formOf(key, row);
  const { db, key64, type } = key;
  const problem = el("div.note.bad.stack", { role: "alert" });
  const content = el("div.stack", text, fields.map(({ label }) => label),
    fields.length > 0 && el("p.dim.small", "Shift+Enter breaks a line."), problem);
  const isTyped = () => fields.some(({ box, initial }) => !box.holds(initial));
  /** @type {Remedy | undefined} */
  let remedy;
  let isInDoubt = false;
  drafts.add(isTyped);
  try {
    for (;;) {
      const choice = await ask(question, content, ...remedy?.choice ? [remedy.choice] : choices);
      if (!choice && isTyped() && !await mayDiscard()) continue;
      if (!choice || choice === "Save" && !isTyped()) return false;
      const action = remedy?.change?.action ?? (choice === "Save" ? "set" : choice.toLowerCase());
      const condition = remedy?.change?.condition ?? conditionOf(key, action, row?.at(-1));
      try {
        const item = itemOf(type, action, row, fields);
        await api("PATCH", `key?${query({ db, key64 })}`, { type, action, item, ...condition });
        return true;
      } catch (error) {
        const refusal = error instanceof ApiError ? error : undefined;
        remedy = refusal?.status === 409 ? remedyOf(key, action, row?.at(-1), refusal) : undefined;
        const isOwn = isInDoubt && (remedy || refusal?.status === 422);
        render(problem, el("div", remedy?.text ?? messageOf(error)),
          isOwn && el("b", "Your earlier try may have done that. This one has changed nothing."));
        isInDoubt ||= !!refusal?.isInDoubt;
      }
    }
  } finally {
    drafts.delete(isTyped);
  }
}

moveByArrows($("items"));
