// What the views of keys and commands share: the dialog, pages, and lists for the arrow keys.

import { $, el, render } from "./console.js";

/** @import { Content } from "./console.js" */

/** @param {string} choice */
const toneOf = (choice) => ["Save", "Add"].includes(choice) ? "good" : "bad";

/**
 * The button at which an event happened.
 * @param {Event} event
 */
export const buttonOf = ({ target }) => target instanceof Element ? target.closest("button") : null;

/**
 * Asks in a dialog. Resolves to the label of the chosen button, or to "" for Cancel.
 * @type {(question: string, content: Content, ...choices: string[]) => Promise<string>}
 */
export function ask(question, content, ...choices) {
  const dialog = $("dialog");
  dialog.replaceChildren(el("div.stack", el("h2", { id: "question" }, question), content,
    el("div.row", el("button", { autofocus: "" }, "Cancel"), choices.map((value, index) =>
      el(index < choices.length - 1 ? "button" : `button.solid.${toneOf(value)}`, { value },
        value)))));
  dialog.onclick = (event) => {
    const button = buttonOf(event);
    if (button) dialog.close(button.value);
  };
  dialog.returnValue = "";
  dialog.showModal();
  // The event of an earlier question can arrive after this one has opened.
  return new Promise((resolve) => dialog.onclose = () => void (dialog.open || resolve(dialog.returnValue)));
}

/**
 * Shows Previous and Next. `go` gets the cursors that lead to the wanted page.
 * @param {HTMLElement} parent
 * @param {{ cursors: string[], cursor?: string | null }} page
 * @param {(cursors: string[]) => unknown} go
 */
export function pager(parent, { cursors, cursor }, go) {
  /** @type {(label: string, isOn: unknown) => HTMLElement} */
  const button = (label, isOn) => el("button", { type: "button", "aria-disabled": !isOn }, label);
  render(parent, (cursor || cursors.length > 0) && [button("Previous", cursors.length),
    button("Next", cursor), el("span.dim", `Page ${cursors.length + 1}`)]);
  parent.onclick = (event) => {
    const pressed = buttonOf(event);
    if (!pressed || pressed.ariaDisabled === "true") return;
    go(pressed === parent.firstChild || !cursor ? cursors.slice(0, -1) : [...cursors, cursor]);
  };
}

/** @type {(parameters: object, cursors?: string[]) => URLSearchParams} */
export const query = (parameters, cursors = []) =>
  new URLSearchParams({ ...parameters, ...cursors.length && { cursor: cursors.at(-1) ?? "" } });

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
