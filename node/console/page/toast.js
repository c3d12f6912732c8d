// Short messages at the bottom of the page.

import { $, el } from "./dom.js";

const SHOWN_SECONDS = 10;

/**
 * Shows a message in place of the last one; those with a button stay. The time of a message stops
 * while it has the focus, or a dialog covers it.
 * @param {string} tone
 * @param {string} text
 * @param {{ label: string, action: () => unknown }} [offer] A button, which closes the message.
 */
export function toast(tone, text, offer) {
  const button = offer && el("button", offer.label);
  const box = el(`div.card.row.${tone}`, el("p.grow", text), button);
  for (const old of $("toast").querySelectorAll(":scope > :not(:has(button))")) old.remove();
  $("toast").append(box);
  button?.addEventListener("click", () => {
    box.remove();
    offer?.action();
  });
  let seconds = SHOWN_SECONDS;
  const timer = setInterval(() => {
    if (!box.contains(document.activeElement) && !$("dialog").open) seconds--;
    if (seconds === 0) box.remove();
    if (!box.isConnected) clearInterval(timer);
  }, 1000);
  return button;
}
