// The table of shards, on a cluster of its own.
"use strict";

const { Cluster } = require("../cluster");

exports["the table of shards shows each, and leads to its nodes"] = async ({ program }, browser) => {
  const cluster = new Cluster(program);
  try {
    await cluster.start("--shards", "2");
    const child = await browser.open(`http://${cluster.nodes[3].http}/`);
    await child.sees("#health", "Shard 1: Healthy");
    const tab = await browser.open(await child.role("link", "n1").getAttribute("href"));
    await tab.sees("#health", "Shard 0: Healthy");
    await tab.sees("#shards tr", /1Serving8192–16383n4, n5, n61/);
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
  } finally {
    await cluster.stop();
  }
};
