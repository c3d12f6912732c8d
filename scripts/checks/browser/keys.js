// The key browser. A Redis client writes the data and reads back what the page has changed.
"use strict";

const assert = require("node:assert/strict");
const fs = require("node:fs");

const { MARKUP, confirmed, names, numbered, openKeys, select, value } = require("./tests/key_view");
const { until } = require("./until");

const save = (tab) => confirmed(tab, "Saved", () => tab.press("Save"));

async function remove(tab, name) {
  await tab.press("Delete");
  await tab.sees("dialog pre", name);
  await tab.press(tab.page.locator("dialog").getByRole("button", { name: "Delete" }));
}

exports["similar keys look different, and each has a link"] = async (cluster, browser) => {
  // A byte and its escape, spaces, a zero-width space, two forms of é, and a Cyrillic a.
  const ends = ["a", "\\xff", "\\\\xff", "a ", "a  ", "a\\xe2\\x80\\x8b", "\\xc3\\xa9", "e\\xcc\\x81", "ba", "b\\xd0\\xb0"];
  await cluster.redis(...ends.map((end, index) => `SET "twin/${end}" ${index}`));
  const tab = await openKeys(cluster, browser, "twin/");
  const shown = await names(tab);
  assert.equal(new Set(shown).size, ends.length);
  assert.deepEqual(shown.filter((name) => !/^[!-~]+$|^twin\/a \\x20$/.test(name)), ["twin/é"]);

  await select(tab, "twin/a\\x20");
  await tab.page.reload();
  await until("the linked key", async () => (await value(tab)) === "3");
};

exports["a key of every type is shown"] = async (cluster, browser) => {
  await cluster.redis(
    'SET forest/text "grows in rafts" EX 7200',
    "INCRBY forest/count 42",
    `SET forest/json '{"id":12345678901234567890,"tags":["a, b",{}]}'`,
    'SET "forest/\\xff" "\\x00\\xfe\\r\\n"',
    "SETRANGE forest/large 69999 x",
    "HSET forest/hash name Ann",
    `RPUSH forest/list ${numbered(150).join(" ")}`,
    "SADD forest/set otter",
    "ZADD forest/zset 1.5 urchin",
    "XADD forest/stream 1-1 depth 12",
  );
  const tab = await openKeys(cluster, browser, "forest/");
  for (const [name, type, shown] of [
    ["text", "string", "grows in rafts"],
    ["count", "string, a number", "42"],
    ["\\xff", "string", "00 fe 0d 0a"],
    ["json", "string",
      '{\n  "id": 12345678901234567890,\n  "tags": [\n    "a, b",\n    {}\n  ]\n}'],
  ]) {
    await select(tab, `forest/${name}`);
    const { Type, TTL } = await tab.facts("#facts");
    assert.deepEqual([Type, await value(tab)], [type, shown]);
    assert.match(TTL, name === "text" ? /^[\d.]+ h$/ : /^none$/);
  }
  await tab.audit("keys");
  for (const [type, row] of Object.entries({
    hash: ["name", "Ann"], set: ["otter"], zset: ["urchin", "1.5"], stream: ["1-1", "depth", "12"],
    list: ["0", "1000"],
  })) {
    await select(tab, `forest/${type}`);
    assert.equal((await tab.facts("#facts")).Type, type);
    assert.deepEqual((await tab.rows("#items"))[0], row);
  }
  await tab.press("Next");
  await tab.sees("#items td", "1149");
  await tab.audit("collection");

  await select(tab, "forest/large");
  await tab.sees("#items", "above 64 KiB");
  const [download] = await Promise.all([
    tab.page.waitForEvent("download"), tab.press("Download", "link")]);
  assert.equal(fs.readFileSync(await download.path(), "latin1"), `${"\0".repeat(69_999)}x`);
};

exports["keys are listed by page, prefix and database"] = async (cluster, browser) => {
  const keys = numbered(130).map((number) => `page/${number}`);
  await cluster.redis(`MSET ${keys.join(" 1 ")} 1`, "SELECT 3", "SET page/other 1");
  const tab = await openKeys(cluster, browser, "page/");
  assert.deepEqual(await names(tab), keys.slice(0, 100));
  await tab.press("Next");
  await tab.sees("#pages", "Page 2");
  assert.deepEqual(await names(tab), keys.slice(100));
  await tab.press("Previous");
  await tab.sees("#names", keys[0]);
  await tab.type("#database", "3");
  await tab.sees("#names", "page/other");
  await tab.type("#prefix", "none/");
  await tab.sees("#listed", "No key has this prefix");
};

exports["stored markup stays text"] = async (cluster, browser) => {
  await cluster.redis(`SET '<${MARKUP}' '${MARKUP}'`, `HSET '<hash' '${MARKUP}' '${MARKUP}'`);
  const tab = await openKeys(cluster, browser, "<");
  await select(tab, "<hash");
  assert.deepEqual(await tab.rows("#items"), [[MARKUP, MARKUP]]);
  await select(tab, `<${MARKUP}`);
  assert.equal(await value(tab), MARKUP);
  await confirmed(tab, `Deleted <${MARKUP}`, () => remove(tab, MARKUP));
  assert.equal(await tab.page.locator("main img").count(), 0);
};

exports["CRLF and Thai are text"] = async (cluster, browser) => {
  // The second name looks like the first.
  const name = "thai/\u0e19\u0e49\u0e33";
  const escaped = (/** @type {string} */ text) => Buffer.from(text).toString("hex").replace(/../g, "\\x$&");
  await cluster.redis(`SET "${escaped(name)}" "a\\r\\nb"`, `SET "${escaped(name.normalize("NFKC"))}" twin`);
  const tab = await openKeys(cluster, browser, "thai/");
  await select(tab, name);
  assert.equal(await tab.page.locator("#format").inputValue(), "crlf");
  assert.equal(await value(tab), "a\nb");
  assert.equal(await tab.page.getByText(name.normalize("NFKC")).count(), 0);
};

exports["a save keeps the bytes and the TTL"] = async (cluster, browser) => {
  // Each of these would change on its way through a text area, a decoder or a JSON parser.
  const values = ["a\\r\\nb", "\\xef\\xbb\\xbfa", '{\\"a\\": 1.0}', "[1e400]", "\\xc3", ""];
  await cluster.redis(...values.map((text, index) => `SET same/${index} "${text}" EX 7200`));
  const read = () => cluster.redis(...values.map((_, index) => `GET same/${index}`));
  const before = await read();
  const tab = await openKeys(cluster, browser, "same/");
  for (const index of values.keys()) {
    await select(tab, `same/${index}`);
    await tab.type("#value", `${await value(tab)} `);
    if (["text", "crlf"].includes(await tab.page.locator("#format").inputValue())) {
      await tab.page.keyboard.press("Backspace");
    }
    await save(tab);
  }
  assert.equal(await read(), before);
  assert.ok(Number(await cluster.redis("TTL same/0")) > 0);

  await select(tab, "same/4");
  await tab.type("#value", "f");
  await tab.press("Save");
  await tab.sees("#key-error", "two digits");
  await tab.type("#value", "ff 00");
  await tab.type("#ttl", "0");
  await save(tab);
  assert.equal(await cluster.redis("GET same/4", "TTL same/4"), "\xff\0\n-1");

  await tab.press("New key");
  await tab.type("#new-name", "same/ä +?>>>");
  await tab.type("#value", "new");
  await save(tab);
  assert.equal(await cluster.redis("GET 'same/ä +?>>>'"), "new");
};

exports["a save over a changed value shows both"] = async (cluster, browser) => {
  await cluster.redis("SET colour green");
  const tab = await openKeys(cluster, browser, "colour", /status of 409/);
  await select(tab, "colour");
  await tab.type("#value", "blue");
  await cluster.redis("SET colour red");
  await tab.press("Save");
  await tab.sees("dialog", "was changed");
  assert.deepEqual(await tab.page.locator("dialog pre").allTextContents(), ["blue", "red"]);
  assert.equal(await cluster.redis("GET colour"), "red");
  await tab.audit("conflict");
  // Overwriting is conditional too.
  await cluster.redis("SET colour yellow");
  await tab.press("Overwrite");
  await tab.sees("dialog pre", "yellow");
  await confirmed(tab, "Saved", () => tab.press("Overwrite"));
  assert.equal(await cluster.redis("GET colour"), "blue");
};

exports["a deletion is conditional and can be undone"] = async (cluster, browser) => {
  await cluster.redis("SET gone/text old", "HSET gone/hash a 1 b 2", "EXPIRE gone/hash 7200");
  const tab = await openKeys(cluster, browser, "gone/", /status of 409/);
  await select(tab, "gone/text");
  await cluster.redis("SET gone/text new EX 7200");
  await confirmed(tab, "Not deleted", () => remove(tab, "gone/text"));
  assert.equal(await value(tab), "new");
  for (const [name, read, content] of [
    ["gone/text", "GET gone/text", "new"], ["gone/hash", "HMGET gone/hash a b", "1\n2"],
  ]) {
    await select(tab, name);
    await confirmed(tab, `Deleted ${name}`, () => remove(tab, name));
    assert.equal(await cluster.redis(`EXISTS ${name}`), "0");
    assert.ok(await tab.hasFocus(tab.role("button", "Undo")));
    await tab.press("Undo");
    await tab.sees("#toast", "Restored");
    assert.equal(await cluster.redis(read), content);
    assert.ok(Number(await cluster.redis(`TTL ${name}`)) > 0);
  }
  await confirmed(tab, "Deleted", () => remove(tab, "gone/hash"));
  await cluster.redis("SET gone/hash other");
  await tab.press("Undo");
  await tab.sees("#toast", "Not restored");
  assert.equal(await cluster.redis("GET gone/hash"), "other");
};

exports["the page asks before a loss that has no undo"] = async (cluster, browser) => {
  await cluster.redis("SETRANGE loss/large 2000000 x", "SET loss/text old");
  const tab = await openKeys(cluster, browser, "loss/", /status of 422/);
  await select(tab, "loss/text");
  await tab.type("#value", "typed");
  await tab.press("Reload");
  await tab.sees("dialog", "Discard your changes?");
  await tab.page.keyboard.press("Escape");
  assert.equal(await value(tab), "typed");
  await tab.press("Reload");
  await tab.press("Discard");
  await until("the stored value", async () => (await value(tab)) === "old");

  await select(tab, "loss/large");
  await remove(tab, "loss/large");
  await tab.sees("dialog", "cannot be undone");
  assert.equal(await cluster.redis("EXISTS loss/large"), "1");
  await tab.press(tab.page.locator("dialog").getByRole("button", { name: "Delete" }));
  await tab.sees("#toast", "Deleted");
  assert.equal(await cluster.redis("EXISTS loss/large"), "0");
  assert.equal(await tab.role("button", "Undo").count(), 0);
};
