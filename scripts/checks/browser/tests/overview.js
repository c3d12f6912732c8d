// The overview says whose view it shows and how old it is, and reports only what happened.
"use strict";

const assert = require("node:assert/strict");
const { once } = require("node:events");
const net = require("node:net");

const { Cluster } = require("../cluster");
const { until } = require("../until");

const UNAVAILABLE = /status of 503|net::ERR_(CONNECTION|EMPTY|SOCKET)/;

const card = (name) => `#nodes section:has(h3:text-is("${name}"))`;

exports["the table of a chart has its newest second"] = async (cluster, browser) => {
  const tab = await browser.open("about:blank");
  tab.origins.push(cluster.console);
  // The chart ends 2 s before now, and 29 s after a round time.
  const end = Math.floor(Date.now() / 30_000) * 30 + 29;
  await tab.page.route(/\/api\/v1\/cluster/, async (route) => {
    const json = await (await route.fetch()).json();
    json.now_ms = (end + 2) * 1000;
    json.members = [{ ...json.members[0], samples: { start: end, series: { requests: [777777] } } }];
    await route.fulfill({ json });
  });
  await tab.page.goto(cluster.console);
  await tab.page.selectOption("#range", "900");
  await tab.page.locator("#charts summary").first().click();
  await tab.sees("#charts tbody tr:first-child", "777,777");
  await tab.page.unrouteAll({ behavior: "ignoreErrors" });
};

exports["the console of a node that is cut off says so"] = async (cluster, browser) => {
  const [other, node] = cluster.nodes;
  const tab = await browser.open(`http://${node.http}/`, UNAVAILABLE);
  const dev = await browser.open(cluster.console, UNAVAILABLE);
  await tab.sees("h1", "Healthy");
  const before = await tab.page.locator("#events li").count();
  await cluster.control("cut", node.id);
  await tab.sees("h1", "n2 cannot reach the others");
  const keys = await browser.open(`http://${node.http}/#keys`, UNAVAILABLE);
  await tab.sees(`${card("n1")} .pill`, "Not reached");
  await tab.sees(`${card("n2")} .pill`, "No majority");
  await tab.sees("#events", "node 2 does not hear node 3");
  assert.equal(await tab.role("link", "Open n1").getAttribute("href"), `http://${other.http}/`);
  assert.doesNotMatch(await tab.text("#summary"), /start it/);
  await tab.audit("cut-off");
  await dev.sees(card("n2"), /Last heard\d+ s ago/);
  assert.doesNotMatch(await dev.text(card("n2")), /Round trip/);
  // The error is a sentence, without the code of its status.
  assert.doesNotMatch(await keys.text("#listed.note"), /_|^Unavailable:/);

  await cluster.control("heal", node.id);
  await tab.sees("#events", "node 2 hears node 1 again");
  await tab.sees("h1", "Healthy");
  const texts = (await tab.page.locator("#events li").allTextContents()).slice(0, -before);
  assert.deepEqual(texts.filter((text) => /node [13] does not answer/.test(text)), []);
};

exports["a tab outlives kelp dev, and says why a start fails"] = async ({ program }, browser) => {
  const cluster = new Cluster(program);
  const squatter = net.createServer();
  try {
    await cluster.start("--nodes", "1");
    const tab = await browser.open(cluster.console, UNAVAILABLE);
    await tab.sees("h1", "Healthy");

    // The second click comes when the button is Start.
    const kill = await tab.role("button", "Kill n1").boundingBox();
    await tab.page.mouse.click(kill.x + 9, kill.y + 9);
    await tab.sees(`${card("n1")} .pill`, /Down for (?!1 s)/);
    await tab.role("button", "Start n1").dispatchEvent("click", { detail: 2 });
    await tab.sees("#meaning", /The figures are from .*, \d+ s ago/);
    assert.equal(await tab.role("button", "Start n1").getAttribute("aria-disabled"), null);
    assert.equal(cluster.nodes[0].pid, null);

    const port = Number(cluster.nodes[0].client.split(":")[1]);
    await once(squatter.listen(port, "127.0.0.1"), "listening");
    await tab.press("Start n1");
    await tab.sees(`${card("n1")} .note`, `${port}`);
    await tab.sees("#events", new RegExp(`ended, exit status.*${port}`));
    await tab.screenshots("failed-start");
    await once(squatter.close(), "close");

    // The same cluster again, and then another at its address.
    await cluster.restart();
    await cluster.control("halt", 1);
    await tab.sees("#events", /node 1 was halted.*node 1 was killed/);
    await cluster.control("resume", 1);
    await cluster.restart("--fresh", "--nodes", "1", "--base-port", String(port), "--resp-port", "0");
    await until("only the events of the new cluster", async () => {
      const text = await tab.text("#events");
      return text.includes("leads in term") && !text.includes("killed");
    });
    await browser.closeTabs();
  } finally {
    squatter.close();
    await cluster.stop();
  }
};
