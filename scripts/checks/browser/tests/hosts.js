// Three nodes as in production: each on an address of its own, with TLS and with logins.
"use strict";

const assert = require("node:assert/strict");
const { execFile } = require("node:child_process");
const { once } = require("node:events");
const fs = require("node:fs");
const https = require("node:https");
const path = require("node:path");
const { promisify } = require("node:util");

const { HOSTS } = require("../browser");
const { Cluster } = require("../cluster");

const EXPECTED = /status of 40[13]|net::ERR_/;

/** The nodes n1 to n3, and the bundles of the clients `admin` and `billing`. */
class Hosts extends Cluster {
  async kelp(...args) {
    return (await promisify(execFile)(this.program, args, { cwd: this.directory })).stdout.trim();
  }

  admin(...args) {
    return this.kelp("--certs", "admin", "--endpoints", this.members[0].client, "--timeout", "60s", ...args);
  }

  file(name) {
    return fs.readFileSync(path.join(this.directory, name));
  }

  async start() {
    this.members = await super.start("--hosts", HOSTS.join(), "--auth");
    this.origins = this.members.map((node) => `https://${node.http}`);
    for (const name of ["admin", "billing"]) {
      await this.kelp("certs", "issue", "--ca-dir", "authority", "--client", name, "--out", name);
    }
  }

  kill(index) {
    process.kill(this.members[index].pid, "SIGKILL");
  }
}

async function logIn(tab, user, password) {
  await tab.page.fill("#user", user);
  await tab.page.fill("#password", password);
  await tab.click("Log in");
  await tab.sees("#identity", user);
}

async function logInByCertificate(hosts, browser) {
  await hosts.admin("user", "add", "billing", "--role", "read", "--certificate", "billing");
  await hosts.admin("put", "bill", "42");
  const [cert, key] = [hosts.file("billing/client.crt"), hosts.file("billing/client.key")];
  await browser.withContext({ clientCertificates: [{ origin: hosts.origins[0], cert, key }] }, async () => {
    const tab = await browser.open(`${hosts.origins[0]}/#keys/0/${btoa("bill").replaceAll("=", "")}`, EXPECTED);
    await tab.sees("#name", "bill");
    await tab.sees("#identity", "billing");
    for (const name of ["Save", "Delete", "New key", "Log out"]) {
      assert.equal(await tab.role("button", name).count(), 0, name);
    }
    // A right that is granted later needs no new login.
    await hosts.admin("user", "set", "billing", "--role", "write");
    await tab.role("button", "Save").waitFor();
  });
}

async function followLinks(hosts, browser) {
  const password = await hosts.admin("user", "add", "ann", "--role", "admin");
  const tab = await browser.open(`${hosts.origins[0]}/`, EXPECTED);
  tab.origins.push(...hosts.origins);
  await logIn(tab, "ann", password);
  await tab.sees("h1", "Healthy");
  const [cookie] = await tab.page.context().cookies();
  assert.ok(cookie.secure && cookie.httpOnly);

  // The browser of this check accepts any certificate, so another client verifies the link's.
  const href = await tab.role("link", "Console of n2").getAttribute("href");
  const request = https.get(href, { ca: hosts.file("authority/ca.crt"), agent: false });
  assert.equal((await once(request, "response"))[0].resume().statusCode, 200);
  await tab.click("Console of n2", "link");
  await tab.page.waitForURL(`${hosts.origins[1]}/`);
  await logIn(tab, "ann", password);
  await tab.sees("#figures", "View ofn2");

  hosts.kill(0);
  await tab.sees("#nodes .pill", "Down");
  hosts.kill(1);
  await tab.sees("h1", "No answer");
  assert.deepEqual(await tab.page.locator("#offline a").allTextContents(),
    ["Open n3", "Open n1 (was down)"]);
  await tab.screenshots("hosts");
  await tab.click("Open n3", "link");
  await tab.page.waitForURL(`${hosts.origins[2]}/`);
  await tab.sees("h1", "Log in");
}

exports["logins work over TLS, and the hosts link to each other"] = async ({ program }, browser) => {
  const hosts = new Hosts(program);
  try {
    await hosts.start();
    await logInByCertificate(hosts, browser);
    await browser.withContext({}, () => followLinks(hosts, browser));
  } finally {
    await hosts.stop();
  }
};
