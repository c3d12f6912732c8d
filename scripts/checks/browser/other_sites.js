// Other sites can neither read nor write through the browser, on `kelp dev` and on a node.
"use strict";

const assert = require("node:assert/strict");
const { once } = require("node:events");
const http = require("node:http");

const KEY = "/api/v1/key?key=planted";
const WRITE = JSON.stringify({ value: "1", absent: true });

const servers = (cluster) => [new URL(cluster.console).origin, `http://${cluster.nodes[0].http}`];

/** The status of a request to one of the cluster's ports, with these headers. */
async function statusOf(url, method, headers, body) {
  const request = http.request(url, { method, headers, agent: false }).end(body);
  const [response] = await once(request, "response");
  response.resume();
  return response.statusCode;
}

exports["a foreign Host or Origin gets 403"] = async (cluster) => {
  const change = { "Kelp-Request": "1", "Content-Type": "application/json" };
  for (const server of servers(cluster)) {
    for (const foreign of [{ Host: "other.test" }, { Origin: "http://other.test" }]) {
      assert.equal(await statusOf(`${server}/api/v1/cluster`, "GET", foreign), 403);
      assert.equal(await statusOf(server + KEY, "PUT", { ...change, ...foreign }, WRITE), 403);
    }
    assert.equal(await cluster.redis("EXISTS planted"), "0");
    // Only the header was wrong with these requests.
    assert.equal(await statusOf(server + KEY, "PUT", { ...change, Origin: server }, WRITE), 200);
    assert.equal(await cluster.redis("DEL planted"), "1");
  }
};

/** Runs in the other site's page. Returns the names of the attempts that got an answer to read. */
async function attempts({ server, key, write }) {
  const change = { "Kelp-Request": "1", "Content-Type": "application/json" };
  const start = `${server}/api/v1/dev/test-writes/start`;
  const send = (url, options) => fetch(url, options).then(({ status }) => status > 0, () => false);
  const load = (tag, src) => new Promise((resolve) => {
    const handlers = { onload: () => resolve(true), onerror: () => resolve(false) };
    document.body.append(Object.assign(document.createElement(tag), { src }, handlers));
  });
  const results = {
    read: await send(`${server}/api/v1/keys`),
    script: await load("script", `${server}/api/v1/keys`),
    write: await send(server + key, { method: "PUT", headers: change, body: write }),
    post: await send(start, { method: "POST", headers: change, body: "{}" }),
    // The browser sends this one without asking the server first, as it would a form.
    blindPost: await send(start, { method: "POST", mode: "no-cors", body: "{}" }),
  };
  await load("iframe", server);
  return Object.keys(results).filter((name) => results[name]);
}

exports["a page of another local origin can neither read nor write"] = async (cluster, browser) => {
  const site = http.createServer((_, response) => {
    response.setHeader("Content-Type", "text/html").end("<!doctype html><title>Other</title><p>");
  });
  await once(site.listen(0, "127.0.0.1"), "listening");
  const page = await browser.context.newPage();
  try {
    for (const server of servers(cluster)) {
      await page.goto(`http://127.0.0.1:${site.address().port}/`);
      assert.deepEqual(await page.evaluate(attempts, { server, key: KEY, write: WRITE }), []);
      assert.equal(await page.frames()[1].locator("#health").count(), 0, "the page is framed");
    }
  } finally {
    await page.close();
    site.close();
  }
  assert.equal(await cluster.redis("EXISTS planted"), "0");
  const state = await (await fetch(new URL("/api/v1/dev", cluster.console))).json();
  assert.equal(state.test_writes, null);
};
