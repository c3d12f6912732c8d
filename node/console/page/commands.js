// The prompt for Redis commands. Its history is not stored, because it may hold secrets.

import { api } from "./api.js";
import { refuseLines } from "./controls.js";
import { ask } from "./dialog.js";
import { $, el } from "./dom.js";
import { state, update } from "./state.js";

const REPLIES_MAX = 50;
const HISTORY_MAX = 200;

/** @type {string[]} */
const lines = [];
let recalled = 0; // An index of `lines`, or their count while a new one is typed.
// Commands run one at a time, in the order in which they were entered.
let last = Promise.resolve();

/** @type {(db: number, line: string, reply: Element) => Promise<void>} */
async function run(db, line, reply) {
  /** @type {{ text: string, failed: boolean, cut?: boolean }} */
  const { text, failed, cut } = await api("POST", `command?db=${db}`, { line })
    .catch((error) => ({ text: error.message, failed: true }));
  reply.replaceChildren(text, cut ? el("span.dim", "\n… The rest of the reply is not shown.") : "");
  reply.classList.toggle("failed", failed);
  $("replies").scrollTop = $("replies").scrollHeight;
  update({ dataChanges: state.dataChanges + 1 });
}

$("prompt").onsubmit = async (event) => {
  event.preventDefault();
  const [db, line] = [Number($("prompt-database").value), $("line").value.trim()];
  if (!line) return;
  const [, scope] = line.match(/^["']?flush(all|db)\b/i) ?? [];
  const question = `Delete all keys of ${/all/i.test(scope) ? "all databases" : `database ${db}`}?`;
  if (scope && !await ask(question, el("p", "This cannot be undone."), "Delete")) return;
  if (line !== lines.at(-1)) lines.push(line);
  if (lines.length > HISTORY_MAX) lines.shift();
  recalled = lines.length;
  $("line").value = "";
  const reply = el("pre", "…");
  $("replies").append(el("div", el("p.mono", el("span.dim", `${db}> `), line), reply));
  if ($("replies").children.length > REPLIES_MAX) $("replies").firstChild?.remove();
  last = last.then(() => run(db, line, reply));
};

$("line").onkeydown = (event) => {
  const next = recalled + ({ ArrowDown: 1, ArrowUp: -1 }[event.key] ?? NaN);
  if (!(next >= 0 && next <= lines.length)) return;
  event.preventDefault();
  $("line").value = lines[recalled = next] ?? "";
};

refuseLines($("line"), "The prompt runs one command at a time.");
