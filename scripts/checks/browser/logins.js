// The page with authentication on: each user sees and does what its role allows.
"use strict";

const assert = require("node:assert/strict");

const { link, value } = require("./tests/key_view");

const REFUSED = /status of 40[13]/;

async function logIn(tab, user, password) {
  await tab.type("#user", user);
  await tab.type("#password", password);
  await tab.page.keyboard.press("Enter");
}

/** The status of a request with the tab's login, which the page itself would not send. */
const statusOf = (tab, path, options) => tab.page.evaluate(async ([url, options]) => {
  const headers = { "Kelp-Request": "1", "Content-Type": "application/json" };
  return (await fetch(url, { headers, ...options })).status;
}, [`/api/v1/${path}`, options]);

/** What is typed stays through a login, also in a dialog. */
async function outlivesItsSession(cluster, browser, password) {
  await browser.context.clearCookies();
  const tab = await browser.open(link(cluster, "app:1"), REFUSED);
  const logInAgain = async () => {
    await statusOf(tab, "logout", { method: "POST", body: "{}" });
    await tab.sees("h1", "Log in");
    await logIn(tab, "ann", password);
    await tab.sees("#identity", "ann");
  };
  await logIn(tab, "ann", password);
  await tab.sees("#name", "app:1");
  await tab.page.fill("#value", "typed");
  await tab.click("Reload");
  await tab.sees("dialog", "Discard your changes?");
  await logInAgain();
  await tab.click("Cancel");
  assert.equal(await value(tab), "typed");
  await tab.click("Save");
  await tab.sees("#toast", "Saved");
}

exports["a monitor sees no keys, and a reader only its own"] = async (cluster, browser) => {
  await cluster.redis("SET app:1 visible", "SET secret hidden");
  const admin = await cluster.kelp("user", "add", "ann", "--role", "admin");
  const monitor = await cluster.kelp("user", "add", "monitor", "--role", "metrics");
  const reader = await cluster.kelp("user", "add", "app", "--role", "read", "--prefix", "app:");
  const tab = await browser.open(cluster.console, REFUSED);
  await tab.sees("h1", "Healthy");
  await cluster.kelp("auth", "enable");

  await tab.sees("h1", "Log in");
  await logIn(tab, "monitor", "wrong");
  await tab.sees("#login-error", /password/i);
  await tab.audit("login");
  await logIn(tab, "monitor", monitor);
  await tab.sees("#identity", "monitor");
  assert.equal(await tab.page.evaluate(() => document.cookie), "");
  assert.deepEqual(await tab.page.locator("#cluster button:visible").allTextContents(), ["Measure"]);
  assert.equal(await statusOf(tab, "dev/nodes/1/kill", { method: "POST", body: "{}" }), 403);
  await tab.press("Keys", "link");
  await tab.sees("#no-keys", "may not read keys");
  assert.equal(await statusOf(tab, "keys"), 403);
  assert.equal(await statusOf(tab, "key?key=secret"), 403);
  await Promise.all([tab.page.waitForEvent("load"), tab.press("Log out")]);
  await tab.sees("h1", "Log in");
  assert.equal(await statusOf(tab, "cluster"), 401);

  await logIn(tab, "app", reader);
  await tab.sees("#listed", "Enter a prefix");
  await tab.type("#prefix", "app:");
  await tab.press(tab.page.locator("#names button"));
  await tab.sees("#name", "app:1");
  assert.equal(await tab.page.locator("#value").inputValue(), "visible");
  assert.equal(await tab.role("button", "Save").count(), 0);
  await tab.press("Overview", "link");
  await tab.sees("h1", "No access to the status");

  // A new tab learns the rights from the server.
  const linked = await browser.open(link(cluster, "app:1"), REFUSED);
  await linked.sees("#name", "app:1");
  await linked.sees("#identity", "app");
  assert.deepEqual(await linked.page.locator("#key button:visible").allTextContents(), ["Reload"]);
  await browser.closeTabs();
  await outlivesItsSession(cluster, browser, admin);
};
