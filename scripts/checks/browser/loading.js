// What the page costs, and its frame: files, content policy, polling and themes.
"use strict";

const assert = require("node:assert/strict");

const { until } = require("./until");

const PAGE_BYTES_MAX = 70_000;
const LOADS = process.argv.includes("--full") ? 7 : 1;

exports["the page is small and shows the cluster"] = async (cluster, browser) => {
  const tab = await browser.open(cluster.console);
  await tab.sees("h1", "Healthy");
  const loaded = await tab.page.evaluate(() => performance.getEntries()
    .filter((entry) => "responseEnd" in entry).map((entry) => entry.toJSON()));
  const files = new Map(loaded.filter(({ name }) => !name.includes("/api/"))
    .map(({ name, decodedBodySize }) => [name, decodedBodySize]));
  const bytes = [...files.values()].reduce((sum, size) => sum + size);
  const first = loaded.find(({ name }) => name.includes("/api/v1/cluster"));
  console.log(`  ${files.size} files of ${bytes} bytes; first data after`,
    `${Math.round(first.responseEnd)} ms, ${first.decodedBodySize} bytes`);
  assert.equal(files.size, 15);
  assert.ok(bytes <= PAGE_BYTES_MAX);
  assert.equal(await tab.page.locator("#nodes section").count(), 3);
  await tab.sees("#footnote", "Open to this host");
  await until("the disks of three nodes", async () => {
    const rows = await tab.rows("#disk");
    return rows.length === 3 && rows.every((row) => /\d [KMGT]iB$/.test(row.at(-1)));
  });
};

exports["the page shows the cluster in a new tab with an empty cache"] = async (cluster, browser) => {
  const times = [];
  for (let count = 0; count < LOADS; count++) {
    await browser.clearCache();
    const tab = await browser.open(cluster.console);
    await tab.sees("h1", "Healthy");
    times.push(await tab.page.evaluate(() => performance.getEntriesByType("resource")
      .find(({ name }) => name.includes("/api/v1/cluster")).responseEnd));
    await browser.closeTabs();
  }
  console.log(`  first data after ${times.sort((a, b) => a - b).map(Math.round).join(", ")} ms`);
};

exports["the content policy refuses markup from a string"] = async (cluster, browser) => {
  const tab = await browser.open(cluster.console, /TrustedHTML/);
  const assignment = tab.page.evaluate(() => (document.body.innerHTML = "<p>"));
  await assert.rejects(assignment, /TrustedHTML/);
};

exports["a hidden tab does not poll"] = async (cluster, browser) => {
  const [tab, visible] = [await browser.open(cluster.console), await browser.open(cluster.console)];
  await tab.sees("h1", "Healthy");
  // A headless browser hides no tab. The page's own calls are counted, so none is in flight.
  await tab.page.evaluate(() => {
    const send = fetch;
    window.polls = 0;
    window.fetch = (url, options) => {
      if (url.includes("/cluster")) window.polls++;
      return send(url, options);
    };
    window.setHidden = (value) => {
      Object.defineProperty(document, "hidden", { value, configurable: true });
      document.dispatchEvent(new Event("visibilitychange"));
    };
    setHidden(true);
  });
  await visible.awaitPolls(3);
  assert.equal(await tab.page.evaluate(() => polls), 0);
  assert.equal(await tab.page.evaluate(() => (setHidden(false), polls)), 1);
};

exports["the chosen theme replaces the system's and is kept"] = async (cluster, browser) => {
  const { page } = await browser.open(cluster.console);
  const background = () =>
    page.evaluate(() => getComputedStyle(document.documentElement).backgroundColor);
  const light = await background();
  await page.emulateMedia({ colorScheme: "dark" });
  const dark = await background();
  assert.notEqual(dark, light);
  await page.getByLabel("Theme").selectOption("Light");
  await page.reload();
  assert.equal(await background(), light);
  await page.getByLabel("Theme").selectOption("Auto");
  assert.equal(await background(), dark);
};
