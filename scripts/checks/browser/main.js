// Runs the checks of the console in order, on one cluster. scripts/checks/console starts it.
"use strict";

const path = require("node:path");
const { parseArgs } = require("node:util");

const { Browser } = require("./browser");
const { Cluster } = require("./cluster");
const { pictures } = require("./pictures");

// The logins come last, because they turn authentication on.
const CHECKS = [
  "./loading", "./keys", "./tests/tree", "./tests/items", "./tests/editor", "./tests/reading",
  "./tests/commands", "./tests/usage", "./other_sites", "./tests/overview", "./nodes",
  "./tests/events", "./tests/shards", "./tests/hosts", "./logins",
].flatMap((file) => Object.entries(require(file)));

async function main() {
  const { values, positionals } = parseArgs({
    options: {
      screenshots: { type: "string" }, pictures: { type: "string" }, only: { type: "string", default: "" },
      full: { type: "boolean" },
    },
    allowPositionals: true,
  });
  const cluster = new Cluster(positionals[0] ?? path.join(__dirname, "../../../target/release/kelp"));
  const browser = new Browser(values.screenshots);
  for (const signal of ["SIGINT", "SIGTERM"]) {
    process.once(signal, () => cluster.stop().finally(() => process.exit(1)));
  }
  try {
    await Promise.all([cluster.start(), browser.start()]);
    for (const [name, check] of values.pictures ? Object.entries(pictures(values.pictures)) : CHECKS) {
      if (!name.match(values.only)) continue;
      const start = Date.now();
      console.log(name);
      await check(cluster, browser);
      await browser.closeTabs();
      console.log(`  passed in ${((Date.now() - start) / 1000).toFixed(1)} s`);
    }
  } catch (error) {
    console.error(error, `\nkelp dev printed:\n${cluster.output}`);
    process.exitCode = 1;
    await browser.printTabs();
  } finally {
    await Promise.all([browser.stop(), cluster.stop()]);
  }
}

main();
