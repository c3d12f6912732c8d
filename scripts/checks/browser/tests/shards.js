// The table of shards, on a cluster of its own.
"use strict";

const assert = require("node:assert/strict");

const { Cluster } = require("../cluster");

/** The buttons of `kelp dev` act on the shard that is shown, whichever node answers. */
async function staysOnItsShard(cluster, browser) {
  const tab = await browser.open(`${cluster.console}/?shard=1`, /status of 503/);
  await tab.click("Start writes");
  await tab.sees("#test", /Test writes to shard 1.*None lost/);
  await tab.click("Add node");
  await tab.sees("#nodes h3", "n7");

  for (const id of [1, 2, 3]) await cluster.control("kill", id);
  const first = await browser.open(cluster.console, /status of 503/);
  await first.sees("#health", "Shard 0: No quorum");
  await first.role("button", "Start n1").waitFor();
  await first.sees("#test", /Test writes to shard 1.*Increments a counter/);
  for (const id of [4, 6, 7]) await cluster.control("kill", id);
  await tab.sees("#health", "Shard 1: No answer");
  assert.deepEqual(await tab.page.locator("#nodes h3").allTextContents(), ["n4", "n5", "n6", "n7"]);
}

exports["the table of shards shows each, and leads to its nodes"] = async ({ program }, browser) => {
  const cluster = new Cluster(program);
  try {
    await cluster.start("--shards", "2");
    const child = await browser.open(`http://${cluster.nodes[3].http}/`);
    await child.sees("#health", "Shard 1: Healthy");
    const tab = await browser.open(await child.role("link", "n1").getAttribute("href"));
    await tab.sees("#health", "Shard 0: Healthy");
    await tab.sees("#shards tr", /1Serving8192–16383n4, n5, n61/);
    for (const { page } of [tab, child]) {
      assert.deepEqual(await page.locator("#events :is(.bad, .warn), #events li:has-text('removed')")
        .allTextContents(), []);
    }
    await cluster.control("kill", 5);
    await tab.sees("#shards tr", /No answer from node 58192–16383n4, n5, n60/);
    await tab.role("link", "Shard 1").click();
    await tab.sees("#health", "Shard 1: Degraded");
    await tab.sees("#nodes h3", "n6");
    await tab.role("button", "Measure").click();
    await tab.sees("#slots tr", /8192–921500 B0/);
    await tab.sees("#slots p", "The requests of node 5 are missing");
    await tab.audit("shards");
    await browser.closeTabs();
    await staysOnItsShard(cluster, browser);
    await browser.closeTabs();
  } finally {
    await cluster.stop();
  }
};
