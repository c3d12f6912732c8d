// Nothing is in the way of reading keys: names, tables, pages, addresses, and a narrow screen.
"use strict";

const assert = require("node:assert/strict");

const { until } = require("../until");
const { link, names, numbered, openKey, openKeys, select } = require("./key_view");

const PHONE = { width: 360, height: 640 };

exports["names of all scripts are text, and escapes are a prefix"] = async (cluster, browser) => {
  const plain = ["latency_µs", "ㅋㅋ 한국어", "東京ＡＢＣ"].map((name) => `text/${name}`);
  await cluster.redis(...plain.map((name) => `SET '${name}' 1`), 'SET "text/\\xff\\\\*" 1');
  const tab = await openKeys(cluster, browser, "text/");
  const binary = "text/\\xff\\x5c*";
  const lists = (expected) => until(`the list ${expected}`, async () =>
    String(await names(tab)) === String(expected));
  await lists([...plain, binary]);
  await tab.page.fill("#prefix", binary);
  await lists([binary]);
  await tab.page.fill("#prefix", "text/東");
  await lists([plain[2]]);
  await tab.page.fill("#prefix", "");
  await tab.page.fill("#pattern", "text/\\xff\\x5c?");
  await lists([binary]);
};

exports["the last page has keys, and Back returns to the last key"] = async (cluster, browser) => {
  const keys = numbered(100).map((number) => `full/${number}a`);
  await cluster.redis(`MSET ${keys.join(" 1 ")} 1 full/z 1`);
  const tab = await openKeys(cluster, browser, "full/");
  await tab.page.fill("#pattern", "*a");
  await tab.sees("#listed", /^100 keys$/);
  assert.equal(await tab.role("button", "Next").count(), 0);

  await select(tab, keys[0]);
  await select(tab, keys[1]);
  await tab.page.goBack();
  await tab.sees("#name", keys[0]);
  await tab.page.goBack();
  await tab.sees("#no-key", "Select a key");

  await tab.page.setViewportSize(PHONE);
  await tab.page.goto(link(cluster, keys[50]));
  await until("the key is on the screen", async () => {
    const box = await tab.page.locator("#name").boundingBox();
    return box?.y >= 0 && box.y < PHONE.height / 2;
  });
};

exports["a long value leaves the other columns their width"] = async (cluster, browser) => {
  await cluster.redis(`XADD wide 1798254614000-12 description ${"long".repeat(900)}`);
  const tab = await openKey(cluster, browser, "wide");
  for (const width of [1440, PHONE.width]) {
    await tab.page.setViewportSize({ ...PHONE, width });
    for (const column of ["id", "field"]) {
      const { height } = await tab.page.locator(`#items .${column}`).boundingBox();
      assert.ok(height < 30, `the ${column} takes ${height} px at a width of ${width}`);
    }
  }
  await tab.screenshots("long-value");
};
