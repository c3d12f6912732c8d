// The editor knows its database and key, and neither drops typed text nor changes bytes unasked.
"use strict";

const assert = require("node:assert/strict");

const { until } = require("../until");
const { confirmed, inDialog, link, openKey, value } = require("./key_view");

const CONFLICT = /status of 40[49]/;

const save = (tab) => confirmed(tab, "Saved", () => tab.click("Save"));

async function remove(tab) {
  await tab.click("Delete");
  await inDialog(tab, "Delete").click();
}

async function newKey(tab, name, type = "string") {
  await tab.click("New key");
  await tab.page.fill("#new-name", name);
  await tab.page.selectOption("#new-type", type);
}

/** Holds the answer to the next request with this method, until the result is called. */
async function holdAnswer(tab, method) {
  const [arrived, released] = [Promise.withResolvers(), Promise.withResolvers()];
  let isUsed = false;
  await tab.page.route(/\/api\/v1\/key\?/, async (route) => {
    if (isUsed || route.request().method() !== method) return route.fallback();
    isUsed = true;
    const response = await route.fetch();
    arrived.resolve();
    await ((await released.promise) ? route.fulfill({ response }) : route.abort());
  });
  /** Passes the answer on, or loses it. */
  return async (isPassed) => released.resolve(await arrived.promise ?? isPassed);
}

exports["the editor names its database, and closes with it"] = async (cluster, browser) => {
  await cluster.redis("SET config zero", "SELECT 1", "SET config one");
  const tab = await openKey(cluster, browser, "config");
  assert.equal((await tab.facts("#facts")).Database, "0");
  await tab.click(/^Database 1 /);
  await tab.sees("#no-key", "Select a key");
  await tab.page.goBack();
  await tab.sees("#facts", "Database0");

  await tab.page.fill("#value", "typed");
  await tab.click(/^Database 1 /);
  await tab.sees("#other-database", "This key is in database 0. The list shows database 1.");
  await tab.click("Delete");
  await tab.sees("dialog", /Delete this key of database 0\?.*What you typed is discarded/);
  await inDialog(tab, "Cancel").click();
  await confirmed(tab, "Saved config in database 0", () => tab.click("Save"));
  assert.equal(await cluster.redis("GET config", "SELECT 1", "GET config"), "typed\nOK\none");
};

exports["each deletion keeps its undo, which keeps typed text"] = async (cluster, browser) => {
  await cluster.redis("MSET undo1 1 undo2 2 undo3 3");
  const tab = await openKey(cluster, browser, "undo1");
  // No message ends, however slow the machine is.
  await tab.page.evaluate("void (window.setInterval = () => 0)");
  const undos = tab.role("button", "Undo");
  for (const name of ["undo2", "undo3"]) {
    await remove(tab);
    await tab.sees("#no-key", "Select a key");
    await tab.page.goto(link(cluster, name));
    await tab.sees("#name", name);
  }
  await tab.click("Save");
  await tab.sees("#toast", "Saved undo3");
  await tab.page.fill("#value", "typed");
  await tab.screenshots("undos");
  for (const name of ["undo1", "undo2"]) {
    await undos.first().click();
    await tab.sees("#toast", `Restored ${name}`);
  }
  assert.equal(await cluster.redis("MGET undo1 undo2"), "1\n2");
  assert.deepEqual([await tab.text("#name"), await value(tab)], ["undo3", "typed"]);
};

exports["a link is followed although the list changes at that moment"] = async (cluster, browser) => {
  await cluster.redis("MSET race1 1 race2 2");
  const tab = await openKey(cluster, browser, "race1");
  await tab.page.evaluate(`(async () => {
    const { state, update } = await import(new URL("state.js", document.querySelector("script[type=module]").src));
    location.href = ${JSON.stringify(link(cluster, "race2"))};
    update({ listing: { ...state.listing } });
  })()`);
  await tab.sees("#name", "race2");
};

exports["typed text outlives a slow save, a slow read and a reload"] = async (cluster, browser) => {
  await cluster.redis("MSET slow1 old slow2 other");
  const tab = await openKey(cluster, browser, "slow1");
  let release = await holdAnswer(tab, "PUT");
  await tab.page.fill("#value", "first");
  await confirmed(tab, "Saved", async () => {
    await tab.click("Save");
    await tab.page.fill("#value", "first, second");
    await release(true);
  });
  assert.equal(await value(tab), "first, second");
  await save(tab);
  assert.equal(await cluster.redis("GET slow1"), "first, second");

  release = await holdAnswer(tab, "GET");
  await tab.page.goto(link(cluster, "slow2"));
  await tab.page.fill("#value", "third");
  await release(true);
  await tab.sees("dialog", "Discard your changes?");
  await inDialog(tab, "Cancel").click();
  await tab.page.waitForURL(link(cluster, "slow1"));

  const asked = tab.page.waitForEvent("dialog");
  await tab.page.evaluate("setTimeout(() => location.reload())");
  await (await asked).dismiss();
  assert.equal(await value(tab), "third");
};

exports["line ends and the layout of JSON are kept"] = async (cluster, browser) => {
  await cluster.redis('SET ends "a\\r\\nb\\nc"', `SET spaced '{"id": 1, "of": [2]}'`);
  const tab = await openKey(cluster, browser, "ends");
  await tab.page.selectOption("#format", "crlf");
  await tab.sees("#key-error", "both CRLF and LF");
  await tab.page.fill("#value", `${await value(tab)}d`);
  await save(tab);
  assert.equal(await cluster.redis("GET ends"), "a\r\nb\ncd");

  for (const [name, texts] of [["ends1", ["a\r\nb\r\n"]], ["ends2", ["a\\\r\n", "b\n", "c\r"]]]) {
    await newKey(tab, name);
    for (const text of texts) await tab.paste("#value", text);
    await save(tab);
    assert.equal(await cluster.redis(`GET ${name}`), texts.join(""));
  }

  await tab.page.goto(link(cluster, "spaced"));
  await tab.sees("#name", "spaced");
  assert.equal(await tab.page.inputValue("#format"), "json");
  await tab.page.fill("#value", (await value(tab)).replace("1", "7"));
  await save(tab);
  assert.equal(await cluster.redis("GET spaced"), '{"id": 7, "of": [2]}');
};

exports["a key keeps a TTL, or the page says that it has none"] = async (cluster, browser) => {
  await cluster.redis("SET brief old EX 90000");
  const tab = await openKey(cluster, browser, "brief", CONFLICT);
  assert.equal((await tab.facts("#facts")).TTL, "25 h");
  await tab.page.fill("#value", "late");
  await cluster.redis("PEXPIRE brief 1");
  await tab.click("Save");
  await tab.sees("dialog", "it has no TTL and never expires");
  await confirmed(tab, "It has no TTL", () => tab.click("Overwrite"));

  // Enter goes to the next field, and then submits.
  await newKey(tab, "brief-hash", "hash");
  await tab.page.fill("#ttl", "500");
  await tab.click("Add item");
  await confirmed(tab, "Saved", () => tab.page.keyboard.type("email\nann\n"));
  assert.equal(await cluster.redis("HGETALL brief-hash"), "email\nann");
  assert.ok(Number(await cluster.redis("TTL brief-hash")) > 0);
};

exports["an item whose reply was lost is not added twice"] = async (cluster, browser) => {
  await cluster.redis("RPUSH queue first");
  const tab = await openKey(cluster, browser, "queue", /status of 409|ERR_FAILED/);
  const release = await holdAnswer(tab, "PATCH");
  await tab.click("Add item");
  await tab.page.keyboard.type("job\n");
  await release(false);
  await tab.sees("dialog", "The change may have been made");
  await tab.click("Add");
  await tab.sees("dialog", /has 2 items, and had 1.*earlier try may have done that/);
  assert.equal(await tab.role("button", "Add").count(), 0);
  await tab.screenshots("item-in-doubt");
  assert.equal(await cluster.redis("LRANGE queue 0 -1"), "first\njob");
  await confirmed(tab, "Saved", () => tab.click("Add anyway"));
  assert.equal(await cluster.redis("LLEN queue"), "3");
};

exports["a change of an item depends only on that item"] = async (cluster, browser) => {
  await cluster.redis("HSET busy a old n 0");
  const tab = await openKey(cluster, browser, "busy", CONFLICT);
  const edit = async (text, meanwhile) => {
    await tab.click("Edit row 1");
    await tab.page.fill("dialog textarea", text);
    await cluster.redis(meanwhile);
    await inDialog(tab, "Save").click();
  };
  await confirmed(tab, "Saved", () => edit("mine", "HINCRBY busy n 1"));

  await edit("typed", "HSET busy a theirs");
  await tab.sees("dialog [role=alert] pre", "theirs");
  await inDialog(tab, "Cancel").click();
  await tab.sees("dialog", "Discard your changes?");
  await inDialog(tab, "Cancel").click();
  await cluster.redis("HINCRBY busy n 1");
  await confirmed(tab, "Saved", () => tab.click("Overwrite"));
  assert.equal(await cluster.redis("HGETALL busy"), "a\ntyped\nn\n2");

  await edit("again", "DEL busy");
  await tab.sees("dialog", "and no TTL");
  await confirmed(tab, "Saved", () => tab.click("Create the key"));
  assert.equal(await cluster.redis("HGETALL busy"), "a\nagain");
};

exports["the prompt refuses lines, and the editor shows its changes"] = async (cluster, browser) => {
  await cluster.redis("SELECT 8", "MSET m1 old m2 old");
  const tab = await browser.open(link(cluster, "m1", 8), CONFLICT);
  const runAndReturn = async (line) => {
    await tab.click("Commands", "link");
    await tab.page.fill("#prompt-database", "8");
    await tab.page.fill("#line", line);
    await tab.click("Run");
    await tab.click("Keys", "link");
  };
  await tab.sees("#name", "m1");
  await tab.click("Commands", "link");
  await tab.paste("#line", "DEL m1\nGET m2");
  await tab.sees("#toast", "several lines");
  assert.equal(await tab.page.inputValue("#line"), "");

  await runAndReturn("SET m1 new");
  await until("the new value", async () => (await value(tab)) === "new");
  assert.equal(tab.page.url(), link(cluster, "m1", 8));
  await runAndReturn("DEL m1 m2");
  await tab.sees("#toast", "m1 in database 8 no longer exists");
  await tab.sees("#no-key", "Select a key");
};
