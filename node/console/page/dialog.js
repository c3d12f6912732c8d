// Questions in a modal dialog, one at a time.

/** @import { Content } from "./types.js" */
import { $, buttonOf, el } from "./dom.js";
import { state, watch } from "./state.js";

const dialog = $("dialog");

/** @type {{ body: Element, answer: (choice: string) => void }[]} The first one is shown. */
const questions = [];

/** A login puts the question aside, with all that is typed in it. */
function showQuestion() {
  const question = state.view === "login" ? undefined : questions[0];
  if (!question) return dialog.close();
  if (dialog.open) return;
  dialog.replaceChildren(question.body);
  dialog.showModal();
}

/** @param {string} choice */
function answer(choice) {
  dialog.close();
  questions.shift()?.answer(choice);
  showQuestion();
}

/**
 * Resolves to the label of the chosen button, or to "" for Cancel.
 * @type {(question: string, content: Content, ...choices: string[]) => Promise<string>}
 */
export function ask(question, content, ...choices) {
  const buttons = choices.map((value, index) => {
    const tone = /^(Save|Add|Create)/.test(value) ? "good" : "bad";
    return el(index < choices.length - 1 ? "button" : `button.solid.${tone}`, { value }, value);
  });
  const body = el("div.stack", el("h2", { id: "question" }, question), content,
    el("div.row", el("button", { autofocus: "" }, "Cancel"), buttons));
  return new Promise((resolve) => {
    questions.push({ body, answer: resolve });
    showQuestion();
  });
}

export const mayDiscard = async () =>
  !!await ask("Discard your changes?", el("p", "The text that you typed will be gone."), "Discard");

dialog.onclick = (event) => {
  const button = buttonOf(event);
  // The second click of a double click would answer the next question.
  if (button && event.detail < 2) answer(button.value);
};
// Escape closes the dialog. This event also follows an answer, when the next may be open already.
dialog.onclose = () => {
  if (!dialog.open && state.view !== "login") answer("");
};
watch(["view"], showQuestion);
