// The list of keys: folders, search, and the counts of the databases.
"use strict";

const { MARKUP, confirmed, names, numbered } = require("./key_view");
const { until } = require("../until");

const row = (tab, name) =>
  tab.page.locator("#names button", { has: tab.page.getByText(name, { exact: true }) });
const lists = (tab, expected) =>
  until(`the list ${expected}`, async () => String(await names(tab)) === String(expected));

async function openDatabase(cluster, browser, label) {
  const tab = await browser.open(`${cluster.console}/#keys`);
  await tab.press(label);
  await tab.sees("#databases [aria-pressed=true]", label);
  await tab.type("#separators", ":/");
  await tab.page.keyboard.press("Enter");
  return tab;
}

exports["keys are a tree by their separators"] = async (cluster, browser) => {
  const jobs = numbered(130).map(String);
  await cluster.redis("SELECT 5", `MSET ${jobs.map((job) => `job:${job} 1`).join(" ")}`,
    "HSET user:1:profile name Ann", "SET user:1:visits 3", "SET user:2 b", "SET version 7",
    `SET '${MARKUP}' 1`);
  const tab = await openDatabase(cluster, browser, "Database 5 · 135 keys");
  const top = ["<img src=/", "job:", "user:", "version"];
  await lists(tab, top);
  await tab.sees("#listed", "3 folders and 1 key");
  await tab.press(row(tab, "user:"));
  await tab.press(row(tab, "1:"));
  await lists(tab, top.toSpliced(3, 0, "1:", "profile", "visits", "2"));
  await tab.press(row(tab, "visits"));
  await tab.sees("#name", "user:1:visits");
  await tab.audit("tree");

  // The folders stay open through a change.
  await cluster.redis("SELECT 5", "SET user:1:later 1");
  await confirmed(tab, "Saved", () => tab.press("Save"));
  await lists(tab, top.toSpliced(3, 0, "1:", "later", "profile", "visits", "2"));
  await tab.sees("#databases", "136 keys");
  await tab.press(row(tab, "user:"));
  await tab.press(row(tab, "job:"));
  await lists(tab, top.toSpliced(2, 0, ...jobs.slice(0, 100)));
  await row(tab, "More…").click();
  await lists(tab, top.toSpliced(2, 0, ...jobs));
};

exports["keys are searched by pattern and type"] = async (cluster, browser) => {
  // More keys than one request passes.
  const fill = "for i = 1, 5000 do redis.call('SET', 'bulk:' .. ARGV[1] .. ':' .. i, 1) end";
  await cluster.redis("SELECT 6", ...numbered(12).map((part) => `EVAL "${fill}" 0 ${part}`),
    "SADD cart:7:items kelp", "SET cart:7:owner Ann");
  const tab = await browser.open(`${cluster.console}/#keys`);
  await tab.sees("#databases", /Database 6 · about \d\d,\d\d\d keys/);
  await tab.type("#database", "6");
  await tab.type("#pattern", "*t:?:*");
  await lists(tab, ["cart:7:items", "cart:7:owner"]);
  await tab.page.locator("#type").selectOption("set");
  await lists(tab, ["cart:7:items"]);
  await tab.type("#pattern", "none*");
  await tab.sees("#listed", "No key matches");
  await cluster.redis("SELECT 6", "FLUSHDB");
};
