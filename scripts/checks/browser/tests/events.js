// The list of events: each once, and after its cause.
"use strict";

const assert = require("node:assert/strict");

const { until } = require("../until");

const story = async (tab) =>
  (await tab.page.locator("#events li span").allTextContents()).reverse();

exports["a kill is listed before its effects, and each effect once"] = async (cluster, browser) => {
  const tab = await browser.open(cluster.console, /status of 503/);
  await tab.sees("h1", "Healthy");
  // The page gets its answers from another node at least once in these rounds.
  for (const id of [1, 2, 3]) {
    const since = async () => {
      const texts = await story(tab);
      return texts.slice(texts.lastIndexOf(`node ${id} was killed`))
        .filter((text) => text.startsWith(`node ${id} `) && /killed|started|answer/.test(text));
    };
    await tab.press(`Kill n${id}`);
    await tab.sees("h1", "Degraded");
    await tab.sees("#nodes .pill", /Down for/);
    await until("the effect", async () => (await since()).length > 1);
    assert.deepEqual(await since(), [`node ${id} was killed`, `node ${id} does not answer`]);
    await tab.press(`Start n${id}`);
    await tab.sees("h1", "Healthy");
    await tab.awaitPolls(3);
    assert.deepEqual((await since()).slice(2), [`node ${id} was started`, `node ${id} answers again`]);
  }
  const elections = (await story(tab)).filter((text) => text.includes("leads in term"));
  const terms = elections.map((text) => Number(text.split(" ").at(-1)));
  assert.deepEqual(terms, [...new Set(terms)].sort((one, other) => one - other));
};

exports["what several nodes report, or one reports late, is listed once"] = async (cluster, browser) => {
  const tab = await browser.open(cluster.console);
  const events = [
    [950, "down-2-950-1", "node 2 does not answer"],
    [960, "down-2-960-7", "node 2 does not answer"],
    [1000, "dev-1", "node 2 was killed"],
    [1200, "leader-3", "node 1 leads in term 3"],
    [3000, "member-40-4", "node 4 is a voter"],
    [3010, "member-41-4", "node 4 is a voter"],
    [5000, "dev-2", "node 2 was started"],
    [5100, "started-2-5100-1", "node 2 has started"],
    [5150, "leader-2", "node 2 leads in term 2"],
    [5200, "member-38-4", "node 4 is a learner"],
    [5300, "up-2-5300-2", "node 2 answers again"],
    [9000, "down-2-9000-3", "node 2 does not answer"],
  ].map(([at_ms, id, text]) => ({ at_ms, id, text, kind: id.split("-")[0], node: Number(text[5]) }));
  const listed = await tab.page.evaluate(async (all) =>
    (await import("/console/events.js")).inOrder(all).map(({ id }) => id), events);
  assert.deepEqual(listed, ["dev-1", "down-2-950-1", "leader-3", "member-40-4", "dev-2",
    "up-2-5300-2", "down-2-9000-3"]);
};
