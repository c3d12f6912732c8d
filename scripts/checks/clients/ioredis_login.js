// Logs in with ioredis at each port that is given. The user `app` has the password in PASSWORD.
"use strict";

const assert = require("node:assert/strict");
const { once } = require("node:events");
const Redis = require("ioredis");

async function check(port) {
  const options = { port, db: 2, username: "app", connectionName: "check", retryStrategy: null };
  const client = new Redis({ ...options, password: process.env.PASSWORD });
  // It is ready once INFO has answered.
  await once(client, "ready");
  assert.equal(await client.set("app:k", "v"), "OK");
  assert.equal(await client.get("app:k"), "v");
  await assert.rejects(client.get("other"), /NOPERM/);
  await assert.rejects(client.flushall(), /NOPERM/);
  await client.quit();

  const wrong = new Redis({ ...options, password: "wrong" });
  await assert.rejects(once(wrong, "ready"), /WRONGPASS/);
  wrong.on("error", () => {}).disconnect();
  console.log(`ioredis: logged in on port ${port}`);
}

(async () => {
  for (const port of process.argv.slice(2)) {
    await check(Number(port));
  }
})().catch((error) => {
  console.error("ioredis:", error);
  process.exit(1);
});
