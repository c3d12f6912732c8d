// What the views of keys and commands share: pages, arrow keys, and fields of one line.

import { buttonOf, el, render } from "./dom.js";
import { toast } from "./toast.js";

/**
 * Shows Previous and Next. `go` gets the cursors that lead to the wanted page.
 * @param {HTMLElement} parent
 * @param {{ cursors: string[], cursor?: string | null }} page
 * @param {(cursors: string[]) => unknown} go
 */
export function pager(parent, { cursors, cursor }, go) {
  /** @type {(label: string, isOn: unknown) => Element} */
  const button = (label, isOn) => el("button", { type: "button", "aria-disabled": !isOn }, label);
  render(parent, (cursor || cursors.length > 0) && [button("Previous", cursors.length),
    button("Next", cursor), el("span.dim", `Page ${cursors.length + 1}`)]);
  parent.onclick = (event) => {
    const pressed = buttonOf(event);
    if (!pressed || pressed.ariaDisabled === "true") return;
    go(pressed === parent.firstChild || !cursor ? cursors.slice(0, -1) : [...cursors, cursor]);
  };
}

/**
 * Lets the arrow keys move between the buttons in `parent`, of which Tab stops at one.
 * @param {HTMLElement} parent
 */
export function moveByArrows(parent) {
  parent.addEventListener("keydown", (event) => {
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    const button = buttonOf(event);
    if (!step || !button) return;
    event.preventDefault();
    const buttons = [...parent.querySelectorAll("button")];
    buttons[buttons.indexOf(button) + step]?.focus();
  });
}

/**
 * Calls `check` with each text that is about to be pasted, dropped or typed into `field`, before
 * the browser changes its line breaks.
 * @param {HTMLElement} field
 * @param {(text: string, event: Event) => void} check
 */
export function onInsert(field, check) {
  field.addEventListener("paste", (event) => {
    check(event.clipboardData?.getData("text/plain") ?? "", event);
  });
  field.addEventListener("beforeinput", (event) => {
    if (event.inputType !== "insertFromPaste") check(event.data ?? "", event);
  });
}

/**
 * Refuses text of several lines, which the browser would join with spaces.
 * @type {(field: HTMLInputElement, advice: string) => void}
 */
export const refuseLines = (field, advice) => onInsert(field, (text, event) => {
  if (!/[\r\n]/.test(text.replace(/[\r\n]+$/, ""))) return;
  event.preventDefault();
  toast("warn", `Not pasted: the text has several lines. ${advice}`);
});
