// The items of a collection: their table, and the dialog that adds, edits or removes one.

import { FORMATS, formatOf, printable } from "./bytes.js";
import { $, capital, el, render, size, table } from "./console.js";
import { ask, moveByArrows } from "./controls.js";

/** @import { ApiError, Bytes, Cell, Collection, Content } from "./console.js" */
/** @typedef {{ type: Collection, columns: string[], rows: Cell[][], revision?: string }} Shown */
/** @typedef {{ label: HTMLElement, read(): Bytes, isTyped(): boolean }} Field */

// The fields of a new item.
const NEW_ITEMS = {
  hash: { field: "", value: "" },
  list: { value: "" },
  set: { member: "" },
  zset: { member: "", score: "0" },
  stream: { id: "*", field: "", value: "" },
};

/** @type {(bytes: Cell) => bytes is { start: Bytes, bytes: number }} */
const isCut = (bytes) => typeof bytes !== "string" && "start" in bytes;
/** @param {Cell} bytes */
const cell = (bytes) => !isCut(bytes) ? printable(bytes)
  : [printable(bytes.start), el("span.dim", `… ${size(bytes.bytes)} in all`)];

/**
 * A button has the index of its row. An item whose name is cut has none.
 * @type {(key: Shown, mayWrite: boolean) => HTMLElement}
 */
export function itemTable({ type, columns, rows }, mayWrite) {
  const first = rows.findIndex(([name]) => !isCut(name));
  /** @type {(row: Cell[], index: number) => Content} */
  const button = ([name], index) => !isCut(name) && el("button", {
    type: "button", value: index, tabindex: index === first ? 0 : -1,
  }, type === "stream" ? "Remove" : "Edit", el("span.unseen", ` row ${index + 1}`));
  return table("Items", [...columns.map(capital), ...mayWrite ? [el("span.unseen", "Change")] : []],
    rows.map((row, index) => [...row.map(cell), ...mayWrite ? [button(row, index)] : []]));
}

/**
 * A text area for bytes. `read` throws if what was typed does not fit its format.
 * @type {(name: string, bytes: Bytes) => Field}
 */
function fieldOf(name, bytes) {
  const kind = formatOf(bytes);
  const isHex = kind === "hex";
  const format = FORMATS[kind === "json" ? "text" : kind];
  const area = el("textarea", { rows: name === "value" ? 4 : 1, spellcheck: "false", autofocus: "" });
  area.value = format.show(bytes);
  return {
    label: el("label", capital(name), isHex && ", in hex", area),
    read: () => format.read(area.value),
    isTyped: () => area.value !== format.show(bytes),
  };
}

/**
 * The question, text, fields and choices of the dialog.
 * @param {Shown} key
 * @param {Cell[]} [row]
 * @returns {{ question: string, text?: Content, fields: Field[], choices: string[] }}
 */
function formOf({ type, columns }, row) {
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
 * Asks how to change `row` of `key`, or for a new item, until `send` succeeds. Resolves to whether
 * it did.
 * @param {Shown} key
 * @param {Cell[] | undefined} row
 * @param {(body: object) => Promise<unknown>} send
 */
export async function changeItem(key, row, send) {
  const { question, text, fields, choices } = formOf(key, row);
  const problem = el("p.note.bad", { role: "alert" });
  const content = el("div.stack", text, fields.map((field) => field.label), problem);
  let revision = key.revision;
  for (let choice; (choice = await ask(question, content, ...choices));) {
    if (choice === "Save" && !fields[0].isTyped()) break;
    try {
      const action = choice === "Save" ? "set" : choice.toLowerCase();
      const typed = action === "remove" ? [] : fields.map((field) => field.read());
      const item = [...row ? [row[0]] : [], ...typed];
      await send({ type: key.type, action, item, ...revision ? { revision } : { absent: true } });
      return true;
    } catch (thrown) {
      const error = /** @type {ApiError} */ (thrown);
      render(problem, error.message);
      if (error.status !== 409 || !key.revision) continue;
      // A new item overwrites nothing, so it may be sent again.
      const { current } = error.body;
      const mayRepeat = !row && current?.type === key.type;
      if (mayRepeat) revision = current?.revision;
      render(problem, "Not saved: the key was changed after you read it. ",
        mayRepeat ? "Press Add again." : "Cancel, and reload it.");
    }
  }
  return false;
}

moveByArrows($("items"));
