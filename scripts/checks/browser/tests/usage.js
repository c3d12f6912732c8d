// The busiest keys, the largest keys and the bytes by prefix.
"use strict";

const assert = require("node:assert/strict");

const { until } = require("../until");
const { MARKUP } = require("./key_view");

exports["the usage leads to the hot key, the large key and its prefix"] = async (cluster, browser) => {
  const fill = `EVAL "redis.call('SET', KEYS[1], string.rep('x', ARGV[1]))" 1`;
  await cluster.redis("SELECT 9", `${fill} media:video:intro 5000000`, `${fill} 'media:${MARKUP}' 300000`,
    "SET media:cover 1", "SET flag:hot 1");
  const tab = await browser.open(`${cluster.console}/#usage`);
  const rows = (label) => tab.rows(`[aria-label="${label}"]`);
  await until("the hot key and the large key", async () => {
    await cluster.repeat(5000, "--dbnum", "9", "GET", "flag:hot");
    await tab.click("Refresh");
    await tab.sees("#usage", "Measured at");
    const [[busiest], [largest]] = [await rows("Busiest keys"), await rows("Largest keys")];
    return busiest?.[0] === "flag:hot" && largest?.[0] === "media:video:intro";
  });
  assert.match(String((await rows("Largest keys"))[0]), /,~?[\d.]+ MiB,string,–,9$/);
  assert.equal(await tab.page.locator("main img").count(), 0);
  await tab.audit("usage");

  await tab.press("media:", "link");
  await tab.sees("#usage", "Keys that begin with media: in database 9");
  assert.equal((await rows("Bytes by prefix"))[0][0], "media:video:");
  await tab.role("link", "media:video:intro").last().click();
  await tab.sees("#facts", "Database9");
  await tab.page.goBack();
  await tab.click("Show all keys", "link");
  await tab.sees("#usage", "All keys that this user may read");
};
