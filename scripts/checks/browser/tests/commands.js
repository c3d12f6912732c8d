// The prompt for Redis commands.
"use strict";

const assert = require("node:assert/strict");

const { MARKUP } = require("./key_view");
const { until } = require("../until");

/** Enters a line, or presses Enter on the present one, and returns the reply. */
async function run(tab, line) {
  const replies = tab.page.locator("#replies pre");
  const index = await replies.count();
  if (line) await tab.type("#line", line);
  await tab.page.keyboard.press("Enter");
  return until(`the reply to ${line}`, async () => {
    const text = await replies.nth(index).textContent();
    return text !== "…" && text;
  });
}

exports["the prompt runs commands, and shows replies as text"] = async (cluster, browser) => {
  const tab = await browser.open(cluster.console, /status of 400/);
  await tab.press("Commands", "link");
  await tab.type("#prompt-database", "7");
  assert.equal(await run(tab, `RPUSH jobs '${MARKUP}' "\\xff"`), "2");
  assert.equal(await run(tab, "LRANGE jobs 0 -1"), `1) "${MARKUP}"\n2) "\\xff"`);
  assert.match(await run(tab, "GET jobs"), /^WRONGTYPE /);
  assert.match(await run(tab, "GET 'jobs"), /quote is not closed/);
  assert.equal(await run(tab, "INCR visits"), "1");
  await tab.page.keyboard.press("ArrowUp");
  assert.equal(await run(tab), "2");
  assert.equal(await tab.page.locator("main img").count(), 0);
  await tab.audit("commands");
  await run(tab, "SETRANGE large 2000000 x");
  assert.match(await run(tab, "GET large"), /The rest of the reply is not shown\.$/);

  await tab.type("#line", "flushdb");
  await tab.page.keyboard.press("Enter");
  await tab.sees("dialog", "Delete all keys of database 7?");
  assert.equal(await cluster.redis("SELECT 7", "DBSIZE"), "OK\n3");
  await tab.press("Delete");
  await tab.sees("#replies pre", /^OK$/);
  assert.equal(await cluster.redis("SELECT 7", "DBSIZE"), "OK\n0");
};
