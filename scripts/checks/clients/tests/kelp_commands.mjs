// Runs the JavaScript example of docs/redis/kelp-commands.md until its input closes. The arguments are the file with
// the example and the Redis ports. scripts/checks/kelp-commands kills nodes meanwhile.
import assert from "node:assert/strict";
import { once } from "node:events";

const { Kelp } = await import(process.argv[2]);
const ports = process.argv.slice(3).map(Number);
const connect = (number) => new Kelp([...ports.slice(number), ...ports.slice(0, number)]);
const numbers = (length) => Array.from({ length }, (_, number) => number);
let isStopped = false;

async function count(number) {
  const [kelp, replies] = [connect(number), []];
  while (!isStopped) replies.push(await kelp.increment("js/count"));
  return replies;
}

// The lock is short, so that holders lose it in a failover.
async function addUnderLock(number) {
  const [kelp, additions] = [connect(number), []];
  while (!isStopped) {
    const token = await kelp.tryLock("js/lock", 200);
    if (token === null) continue;
    const total = Number(await kelp.call("GET", "js/total"));
    if (await kelp.setIfHeld("js/lock", token, "js/total", total + 1)) additions.push({ total, token });
    await kelp.unlock("js/lock", token);
    assert.ok(!(await kelp.setIfHeld("js/lock", token, "js/total", -1)));
  }
  return additions;
}

async function mirror() {
  let seen = 0;
  for await (const keys of connect(0).follow("js/")) {
    const now = Number(keys.get("js/count") ?? 0);
    assert.ok(now >= seen, `the copy went back from ${seen} to ${now}`);
    seen = now;
    if (keys.has("js/end")) return keys;
  }
}

const kelp = connect(0);
// More than a page.
await kelp.call("MSET", ...numbers(1500).flatMap((number) => [`js/${number}`, number]));
const [copy, counters, holders] = [mirror(), numbers(3).map(count), numbers(3).map(addUnderLock)];
await once(process.stdin.resume(), "end");
isStopped = true;
const replies = (await Promise.all(counters)).flat().sort((one, other) => one - other);
const additions = (await Promise.all(holders)).flat().sort((one, other) => one.total - other.total);
await kelp.call("DEL", "js/lock", "js/0");
await kelp.call("SET", "js/end", 1);
const [keys] = await kelp.read("js/");
assert.deepEqual(await copy, keys);
assert.equal(keys.size, 1502);
assert.deepEqual(replies, numbers(Number(keys.get("js/count")) + 1).slice(1));
assert.deepEqual(
  additions.map(({ total }) => total),
  numbers(Number(keys.get("js/total"))),
);
assert.ok(additions.every(({ token }, at) => at === 0 || additions[at - 1].token < token));
console.log(`ioredis: ${replies.length} increments and ${additions.length} additions under the lock are exact`);
process.exit(0);
