// Chromium and its tabs. A tab can be used by keyboard alone, and fails its check if the page logs an
// error or asks another origin for anything.
"use strict";

const assert = require("node:assert/strict");
const path = require("node:path");
const axe = require("axe-core");
const { chromium } = require("playwright-core");

const { TIMEOUT_MS, until } = require("./until");

const WIDTHS = [320, 768, 1440];
const HEIGHT = 900;
// The addresses of nodes that stand for several hosts.
const HOSTS = ["127.0.0.2", "127.0.0.3", "127.0.0.4"];
// More than the page has controls with nine nodes.
const TAB_PRESSES_MAX = 100;

class Browser {
  tabs = [];

  constructor(screenshots) {
    this.screenshots = screenshots;
  }

  async start() {
    this.starting = chromium.launch({
      executablePath: process.env.CHROMIUM,
      // The browser resolves no name, so it reaches only the servers that the checks start.
      args: ["--disable-gpu", "--disable-quic", "--disable-smooth-scrolling",
        `--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE ${["127.0.0.1", ...HOSTS].join(", EXCLUDE ")}`],
      timeout: TIMEOUT_MS,
    });
    this.context = await this.newContext({ permissions: ["clipboard-read", "clipboard-write"] });
  }

  async newContext(options) {
    const viewport = { width: WIDTHS.at(-1), height: HEIGHT };
    const context = await (await this.starting).newContext({ viewport, ...options });
    context.setDefaultTimeout(TIMEOUT_MS);
    return context;
  }

  /** Runs `steps` with cookies of their own, and accepts the certificates of any server. */
  async withContext(options, steps) {
    const usual = this.context;
    this.context = await this.newContext({ ignoreHTTPSErrors: true, ...options });
    await steps();
    await this.closeTabs();
    await this.context.close();
    this.context = usual;
  }

  /** Opens a tab. `expected` matches the browser's messages about requests that should fail. */
  async open(url, expected) {
    const tab = new Tab(await this.context.newPage(), url, expected, this.screenshots);
    this.tabs.push(tab);
    await tab.page.goto(url);
    return tab;
  }

  async clearCache() {
    const page = await this.context.newPage();
    const session = await this.context.newCDPSession(page);
    await session.send("Network.clearBrowserCache");
    await page.close();
  }

  async closeTabs() {
    for (const tab of this.tabs) assert.deepEqual(tab.problems, []);
    for (const tab of this.tabs.splice(0)) await tab.page.close();
  }

  async printTabs() {
    for (const tab of this.tabs) {
      console.error(`${tab.page.url()} shows:\n${await tab.text("body")}\n`, tab.problems);
    }
  }

  async stop() {
    await this.starting?.then((browser) => browser.close(), () => {});
  }
}

class Tab {
  problems = [];
  polls = 0;

  constructor(page, url, expected, screenshots) {
    Object.assign(this, { page, folder: screenshots, origins: [new URL(url).origin] });
    page.on("pageerror", (error) => this.problems.push(error.stack));
    page.on("console", (message) => {
      if (message.type() === "error" && !expected?.test(message.text())) {
        this.problems.push(`${message.text()} (${message.location().url})`);
      }
    });
    page.on("request", (request) => {
      const { origin, pathname } = new URL(request.url());
      if (!this.origins.includes(origin)) this.problems.push(`a request to ${origin}`);
      if (pathname === "/api/v1/cluster") this.polls++;
    });
  }

  role(role, name) {
    return this.page.getByRole(role, { name, exact: true });
  }

  text(selector) {
    return this.page.locator(selector).innerText();
  }

  /** Waits until a visible element has the text or matches the pattern. */
  sees(selector, text) {
    return this.page.locator(selector).filter({ hasText: text, visible: true }).first().waitFor();
  }

  /** The terms and values of the description list in an element, read at one moment. */
  facts(selector) {
    return this.page.locator(selector).evaluate((element) => Object.fromEntries(
      [...element.querySelectorAll("dt")].map((dt) => [dt.innerText, dt.nextSibling.innerText])));
  }

  rows(selector) {
    return this.page.locator(`${selector} tbody tr`)
      .evaluateAll((rows) => rows.map((row) => [...row.cells]
        .filter((cell) => !cell.querySelector("button")).map((cell) => cell.textContent)));
  }

  hasFocus(target) {
    return target.evaluate((element) => element === document.activeElement);
  }

  /** Moves the focus to an element with the Tab key, or the arrow keys in a list of keys or items. */
  async reach(target) {
    await target.waitFor();
    const handle = await target.elementHandle();
    for (let presses = 0; presses < TAB_PRESSES_MAX; presses++) {
      const key = await handle.evaluate((element) => {
        const focused = document.activeElement;
        if (element === focused) return null;
        const isAhead = focused.compareDocumentPosition(element) & Node.DOCUMENT_POSITION_FOLLOWING;
        const list = element.closest("#names, #items tbody");
        if (list?.contains(focused)) return isAhead ? "ArrowDown" : "ArrowUp";
        return isAhead ? "Tab" : "Shift+Tab";
      });
      if (!key) return handle;
      await this.page.keyboard.press(key);
    }
    assert.fail(`the keyboard does not reach ${target}`);
  }

  async press(name, role = "button") {
    const target = typeof name === "string" ? this.role(role, name) : name;
    const handle = await this.reach(target);
    await until(`${target} is enabled`, () =>
      handle.evaluate((element) => element.ariaDisabled !== "true"));
    await this.page.keyboard.press("Enter");
  }

  async type(selector, text) {
    await this.reach(this.page.locator(selector));
    await this.page.keyboard.press("Control+A");
    await (text ? this.page.keyboard.insertText(text) : this.page.keyboard.press("Delete"));
  }

  click(name, role = "button") {
    return this.role(role, name).click();
  }

  /** Pastes through the clipboard, at the caret of a field. */
  async paste(selector, text) {
    await this.page.evaluate((own) => navigator.clipboard.writeText(own), text);
    await this.page.press(selector, "Control+V");
  }

  /** With --screenshots, writes those of a state that needs no audit of its own. */
  async screenshots(name) {
    if (this.folder) await this.audit(name);
  }

  async awaitPolls(count) {
    const wanted = this.polls + count;
    await until(`${count} polls`, () => this.polls >= wanted);
  }

  /** Checks the present state with axe-core in both themes, and that it fits each width. */
  async audit(name) {
    const { page } = this;
    if (!(await page.evaluate(() => "axe" in window))) await page.evaluate(axe.source);
    for (const colorScheme of ["dark", "light"]) {
      await page.emulateMedia({ colorScheme });
      // Without `preload`, axe-core would request the style sheet again.
      const found = await page.evaluate(async () => {
        const { violations } = await axe.run({ preload: false, resultTypes: ["violations"] });
        return violations.flatMap(({ id, nodes }) =>
          nodes.map((node) => `${id} at ${node.target}: ${node.failureSummary}`));
      });
      assert.deepEqual(found, [], `axe-core: ${name}, ${colorScheme}\n${found.join("\n")}`);
      if (!this.folder && colorScheme === "dark") continue;
      for (const width of WIDTHS) {
        await page.setViewportSize({ width, height: HEIGHT });
        const needed = await page.evaluate(() => document.documentElement.scrollWidth);
        assert.ok(needed <= width, `${name} needs ${needed} px of ${width}`);
        if (!this.folder) continue;
        const file = path.join(this.folder, `${name}-${width}-${colorScheme}.png`);
        // Hiding the caret would add a style, which the content policy forbids.
        await page.screenshot({ path: file, fullPage: true, caret: "initial" });
      }
    }
  }
}

module.exports = { Browser, HOSTS };
