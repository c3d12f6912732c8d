// The overview while nodes fail: the buttons of `kelp dev`, and the page on a node's own port.
"use strict";

const assert = require("node:assert/strict");

const { until } = require("./until");

// Without a node that answers, `kelp dev` answers 503.
const UNAVAILABLE = /status of 503/;

const card = (name) => `#nodes section:has(h3:text-is("${name}"))`;
const leaderOtherThan = (tab, old) => until(`a leader other than ${old}`, async () => {
  const { Leader } = await tab.facts("#figures");
  return Leader !== "none" && Leader !== old && Leader;
});

async function writes(tab) {
  const facts = Object.entries(await tab.facts("#test"));
  return Object.fromEntries(facts.map(([name, text]) => [name, Number(text.replace(/,/g, ""))]));
}

async function awaitWrites(tab) {
  const before = (await writes(tab)).Acknowledged ?? 0;
  await until("more acknowledged writes", async () => (await writes(tab)).Acknowledged > before);
}

async function awaitHealthy(tab, count) {
  await tab.sees("#summary", new RegExp(`Healthy[^]*${count} of ${count}`));
}

exports["a failover loses no acknowledged write"] = async (cluster, browser) => {
  const tab = await browser.open(cluster.console, UNAVAILABLE);
  await awaitHealthy(tab, 3);
  await tab.press("Start writes");
  await awaitWrites(tab);
  await awaitWrites(tab);

  const killed = await leaderOtherThan(tab);
  await tab.press(`Kill ${killed}`);
  await tab.sees(`${card(killed)} .pill`, "Down");
  const next = await leaderOtherThan(tab, killed);
  await tab.sees("h1", "Degraded");
  await tab.sees("#warnings", `Node ${killed.slice(1)} does not answer`);
  await tab.sees("#events", `node ${killed.slice(1)} was killed`);
  await tab.sees("#events", `node ${next.slice(1)} leads`);
  await awaitWrites(tab);
  await tab.awaitPolls(2);
  assert.ok(await tab.hasFocus(tab.role("button", `Start ${killed}`)), "the focus has moved");

  await tab.press(tab.page.locator("#charts summary").first());
  await until("the writes in the chart's table", async () =>
    (await tab.rows("#charts section:first-child")).some(([, all]) => parseInt(all) > 0));
  await tab.page.keyboard.press("Enter");
  await until("lines in all charts", async () => {
    // The test writes read too rarely for a line of read latency.
    await cluster.redis("GET absent");
    return (await tab.page.locator('#charts svg:has(.line[d*="L"])').count()) === 10;
  });
  await tab.audit("failover");

  await tab.press(`Start ${killed}`);
  await awaitHealthy(tab, 3);
  await tab.press("Stop writes");
  await tab.role("button", "Start writes").waitFor();
  await until("the page shows the stored counter", async () =>
    (await writes(tab)).Counter === Number(await cluster.kelp("get", "kelp-dev/test-writes")));
  const { Acknowledged, Unknown, Counter } = await writes(tab);
  console.log(`  ${Acknowledged} acknowledged, ${Unknown} unknown, counter ${Counter}`);
  assert.ok(Acknowledged <= Counter && Counter <= Acknowledged + Unknown);
  await tab.sees("#test .pill", "None lost");
};

exports["a halted leader is replaced, and resumes"] = async (cluster, browser) => {
  const tab = await browser.open(cluster.console, UNAVAILABLE);
  await awaitHealthy(tab, 3);
  const halted = await leaderOtherThan(tab);
  await tab.press(`Halt ${halted}`);
  await tab.sees(`${card(halted)} .pill`, "Halted");
  await leaderOtherThan(tab, halted);
  const id = halted.slice(1);
  await tab.sees("#events", new RegExp(`node ${id} does not answer.*node ${id} was halted`));
  const { now_ms: since } = await (await fetch(`${cluster.console}/api/v1/cluster?series=`)).json();
  await tab.press(`Resume ${halted}`);
  await awaitHealthy(tab, 3);

  // The node has missed all heartbeats, and still names only itself.
  const own = await browser.open(`http://${cluster.nodes[id - 1].http}/`);
  await own.sees("#events", new RegExp(`node ${id} answers again.*node ${id} does not answer`));
  const { events } = await (await fetch(`${own.page.url()}api/v1/cluster?series=`)).json();
  const silences = events.filter(({ kind, at_ms }) => /down|unheard/.test(kind) && at_ms > since - 2000);
  assert.deepEqual(silences.filter(({ kind, node }) => kind !== "down" || node !== Number(id)), []);
};

exports["a leader that is cut off is replaced, and heals"] = async (cluster, browser) => {
  const tab = await browser.open(cluster.console, UNAVAILABLE);
  await awaitHealthy(tab, 3);
  const cut = await leaderOtherThan(tab);
  await tab.press(`Cut off ${cut}`);
  await tab.sees(`${card(cut)} .pill`, "Cut off");
  await leaderOtherThan(tab, cut);
  await tab.sees("#events", `node ${cut.slice(1)} was cut off`);
  await tab.press(`Heal ${cut}`);
  await awaitHealthy(tab, 3);
};

exports["the page of a stopped node links to the others"] = async (cluster, browser) => {
  const [node, other] = cluster.nodes;
  const tab = await browser.open(`http://${node.http}/`, /net::ERR_(CONNECTION|EMPTY|SOCKET)/);
  await awaitHealthy(tab, 3);
  assert.deepEqual(await tab.page.locator("#cluster button:visible").allTextContents(), ["Measure"]);
  await cluster.control("kill", node.id);
  await tab.sees("h1", "No answer");
  await tab.audit("offline");
  tab.origins.push(`http://${other.http}`);
  await tab.press(`Open ${other.name}`, "link");
  await tab.page.waitForURL(`http://${other.http}/`);
  await tab.sees(`${card(node.name)} .pill`, "Down");
  await cluster.control("start", node.id);
  await awaitHealthy(tab, 3);
};

exports["nodes are started from the page when none runs"] = async (cluster, browser) => {
  const tab = await browser.open(cluster.console, UNAVAILABLE);
  await awaitHealthy(tab, 3);
  const leader = await leaderOtherThan(tab);
  const followers = ["n1", "n2", "n3"].filter((name) => name !== leader);
  await tab.press(`Kill ${followers[0]}`);
  await tab.press(`Stop ${followers[1]}`);
  await tab.sees("h1", "No quorum");
  await tab.sees(`${card(leader)} .pill`, "No majority");
  await tab.press(`Kill ${leader}`);
  await tab.sees("h1", "No answer");
  await tab.page.reload();
  for (const name of ["n1", "n2", "n3"]) await tab.press(`Start ${name}`);
  await awaitHealthy(tab, 3);
};

exports["an added node joins"] = async (cluster, browser) => {
  const tab = await browser.open(cluster.console, UNAVAILABLE);
  await tab.press("Add node");
  await tab.sees(`${card("n4")} .pill`, /Follower|Leader/);
  await awaitHealthy(tab, 4);
  // A change of the members is always in the slow log.
  await tab.sees("#slow td", /member|learner|add/i);
  await tab.audit("healthy");
};
