// Steps that the checks of the key browser share.
"use strict";

const { until } = require("../until");

const MARKUP = "<img src=/stored onerror=document.title=1><b>&amp;</b>";
const numbered = (count) => Array.from({ length: count }, (_, index) => 1000 + index);

/** Lists the keys of a prefix, without folders. */
async function openKeys(cluster, browser, prefix, expected) {
  const tab = await browser.open(cluster.console, expected);
  await tab.press("Keys", "link");
  await tab.type("#prefix", prefix);
  await tab.type("#separators", "");
  await tab.page.keyboard.press("Enter");
  await until(`the keys of ${prefix}`, async () => {
    const listed = await names(tab);
    const folders = await tab.page.locator("#names [aria-expanded]").count();
    return listed.length > 0 && !folders && listed.every((name) => name.startsWith(prefix));
  });
  return tab;
}

/** The address of the page that shows a key. */
const link = (cluster, name, db = 0) =>
  `${cluster.console}/#keys/${db}/${Buffer.from(name).toString("base64url")}`;

async function openKey(cluster, browser, name, expected) {
  const tab = await browser.open(link(cluster, name), expected);
  await tab.sees("#name", name);
  return tab;
}

const value = (tab) => tab.page.inputValue("#value");
const inDialog = (tab, name) => tab.page.locator("dialog").getByRole("button", { name, exact: true });
const names = (tab) => tab.page.locator("#names .mono").allTextContents();

async function select(tab, name) {
  const label = tab.page.getByText(name, { exact: true });
  await tab.press(tab.page.locator("#names button", { has: label }));
  await until(`${name} is shown`, async () =>
    (await tab.text("#name")) === name && tab.hasFocus(tab.page.locator("#name")));
}

/** Runs the steps, and waits for the message that follows them. */
async function confirmed(tab, message, steps) {
  await tab.page.locator("#toast").evaluate((toast) => toast.replaceChildren());
  await steps();
  await tab.sees("#toast", message);
}

module.exports = {
  MARKUP, confirmed, inDialog, link, names, numbered, openKey, openKeys, select, value,
};
