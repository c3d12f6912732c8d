// The editing of collections. A Redis client reads back what the page has changed.
"use strict";

const assert = require("node:assert/strict");

const { MARKUP, confirmed, inDialog, openKeys, select } = require("./key_view");

const rowButton = (tab, index) => tab.page.locator("#items tbody button").nth(index);

/** Opens the dialog with a button, and fills its fields. */
async function enter(tab, button, texts) {
  await tab.press(button);
  for (const [index, text] of texts.entries()) {
    await tab.type(`dialog textarea >> nth=${index}`, text);
  }
}

const change = (tab, button, texts, choice, message = "Saved") =>
  confirmed(tab, message, async () => {
    await enter(tab, button, texts);
    await tab.press(inDialog(tab, choice));
  });

exports["items of every type are added, edited and removed"] = async (cluster, browser) => {
  await cluster.redis("HSET edit/hash a 1 b 2", "RPUSH edit/list a b a", "SADD edit/set 1 2",
    "ZADD edit/zset 1 a 2 b", "XADD edit/stream 1-1 f v", "XADD edit/stream 2-1 f w");
  const tab = await openKeys(cluster, browser, "edit/");
  // The first row is edited, a row is added, and then the row with this index is removed.
  for (const [type, edited, added, removed, read, expected] of [
    ["hash", MARKUP, ["c", "3"], 1, "HGETALL edit/hash", ["a", MARKUP, "c", "3"]],
    ["list", "b", ["c"], 1, "LRANGE edit/list 0 -1", ["b", "a", "c"]],
    ["set", "5", ["7"], 0, "SMEMBERS edit/set", ["5", "7"]],
    ["zset", "9.5", ["c", "3"], 0, "ZRANGE edit/zset 0 -1 WITHSCORES", ["c", "3", "a", "9.5"]],
    ["stream", null, ["3-1", "g", "x"], 0, "XRANGE edit/stream - +",
      ["2-1", "f", "w", "3-1", "g", "x"]],
  ]) {
    await select(tab, `edit/${type}`);
    if (edited) await change(tab, rowButton(tab, 0), [edited], "Save");
    await change(tab, "Add item", added, "Add");
    await change(tab, rowButton(tab, removed), [], "Remove");
    assert.deepEqual((await cluster.redis(read)).split("\n"), expected);
  }
  assert.equal(await tab.page.locator("main img").count(), 0);
};

exports["an item keeps its bytes, and overwrites no other change"] = async (cluster, browser) => {
  await cluster.redis('HSET item/hash "\\xff" "a\\r\\n\\x00"');
  const tab = await openKeys(cluster, browser, "item/", /status of 4(04|09|22)/);
  await select(tab, "item/hash");
  await tab.press(rowButton(tab, 0));
  assert.equal(await tab.page.getByLabel("Value, in hex").inputValue(), "61 0d 0a 00");
  await tab.audit("item");
  await tab.page.keyboard.press("Escape");
  await change(tab, rowButton(tab, 0), ["62 0d"], "Save");
  assert.equal(await cluster.redis("HGETALL item/hash"), "\xff\nb\r");

  await enter(tab, rowButton(tab, 0), ["c"]);
  await cluster.redis('HSET item/hash "\\xff" other');
  await tab.press(inDialog(tab, "Save"));
  await tab.sees("dialog", "The item was changed");
  assert.equal(await cluster.redis("HVALS item/hash"), "other");
  await tab.press(inDialog(tab, "Cancel"));
  await tab.press(inDialog(tab, "Discard"));

  await tab.press("New key");
  await tab.type("#new-name", "item/set");
  await tab.page.locator("#new-type").selectOption("set");
  await change(tab, "Add item", ["one"], "Add");
  await enter(tab, "Add item", ["one"]);
  await tab.press(inDialog(tab, "Add"));
  await tab.sees("dialog", "exists already");
  await tab.press(inDialog(tab, "Cancel"));
  await tab.press(inDialog(tab, "Discard"));
  await change(tab, rowButton(tab, 0), [], "Remove", "with its last item");
  assert.equal(await cluster.redis("EXISTS item/set"), "0");
};
