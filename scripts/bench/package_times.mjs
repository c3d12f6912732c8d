// Times the JavaScript package beside ioredis alone, for scripts/bench/interfaces. The argument is a Redis port.
// Each line of the output is JSON: the call, the plain command, and for each the seconds of all rounds.

import { setTimeout as sleep } from "node:timers/promises";
import { Redis } from "ioredis";
import { Kelp } from "../../client/js/src/index.js";

/** @typedef {() => Promise<unknown>} Call */
/** @typedef {() => Promise<number>} Timing */

const [ROUNDS, ROUND_SECONDS] = [3, 0.3];
const [KEY_COUNT, PAGE_COUNT] = [20_000, 1000];

const redis = new Redis(Number(process.argv[2]));
const blocking = redis.duplicate();
const kelp = new Kelp(redis);
const now = () => performance.now() / 1000;

/**
 * @param {string} call
 * @param {string} plain
 * @param {Timing} own
 * @param {Timing} other
 * @returns {Promise<void>}
 */
async function report(call, plain, own, other, rounds = ROUNDS) {
  /** @type {[number[], number[]]} */
  const times = [[], []];
  for (let round = 0; round < rounds; round++) {
    times[0].push(await own());
    times[1].push(await other());
  }
  console.log(JSON.stringify([call, plain, ...times]));
}

/**
 * Times a call that handles `count` items.
 * @param {Call} call
 * @returns {Timing}
 */
function repeated(call, count = 1) {
  return async () => {
    const began = now();
    let done = 0;
    for (; now() - began < ROUND_SECONDS; done += count) await call();
    return (now() - began) / done;
  };
}

/**
 * The time from `endWait` until `wait` returns, which has waited for about `ms`.
 * @param {Call} wait
 * @param {Call} endWait
 * @param {number} ms
 * @returns {Promise<number>}
 */
async function delay(wait, endWait, ms) {
  const ended = wait().then(now);
  await sleep(ms * (1 + Math.random()));
  const began = now();
  await endWait();
  return (await ended) - began;
}

/** @type {Timing} */
async function handOver() {
  const first = await kelp.lock("lock");
  const next = kelp.lock("lock");
  const seconds = await delay(() => next, () => first.release(), 200);
  await (await next).release();
  return seconds;
}

/** @returns {Promise<void>} */
async function plainLock() {
  await redis.set("lock", "owner", "PX", 30_000, "NX");
  await redis.call("DELEX", "lock", "IFEQ", "owner");
}

/**
 * @param {bigint} after
 * @returns {Promise<void>}
 */
async function readChanges(after) {
  await using watch = await kelp.watch("key/", { after });
  for await (const change of watch) if (change.key === keys.at(-1)) return;
}

/** @returns {Promise<void>} */
async function readStream() {
  for (let [last, count] = ["0", 0]; count < KEY_COUNT; count += PAGE_COUNT) {
    last = (await redis.xrange("stream", `(${last}`, "+", "COUNT", PAGE_COUNT))[PAGE_COUNT - 1][0];
  }
}

/** @returns {Promise<void>} */
async function readPages() {
  for (let at = 0; at < KEY_COUNT; at += PAGE_COUNT) await redis.mget(keys.slice(at, at + PAGE_COUNT));
}

for (const [name, value] of [["100 B", "x".repeat(100)], ["100 kB", "x".repeat(100_000)]]) {
  await report(`set, ${name}`, "SET", repeated(() => kelp.set("key", value)), repeated(() => redis.set("key", value)));
  await report(`get, ${name}`, "GET", repeated(() => kelp.get("key")), repeated(() => redis.get("key")));
}

const keys = Array.from({ length: KEY_COUNT }, (_, number) => `key/${String(number).padStart(5, "0")}`);
const { revision: after } = await kelp.watch("key/");
const pipeline = redis.pipeline();
for (const key of keys) pipeline.set(key, "x".repeat(100)).xadd("stream", "*", key, "x".repeat(100));
await pipeline.exec();
const range = (limit = KEY_COUNT) => Array.fromAsync(kelp.range({ prefix: "key/", limit }));
await report("range of 10 keys", "MGET", repeated(() => range(10)), repeated(() => redis.mget(keys.slice(0, 10))));
await report("a key of a range of 20,000", "MGET", repeated(range, KEY_COUNT), repeated(readPages, KEY_COUNT));
await report("a change of a watch, 20,000 behind", "XRANGE", repeated(() => readChanges(after), KEY_COUNT), repeated(readStream, KEY_COUNT));

const pop = () => delay(() => blocking.blpop("list", 0), () => redis.lpush("list", "x"), 5);
const changes = (await kelp.watch("watched"))[Symbol.asyncIterator]();
await report("from a write to its watch", "LPUSH to BLPOP", () => delay(() => changes.next(), () => redis.set("watched", "x"), 5), pop, 31);
await changes.return?.();
await report("lock and release", "SET NX and DELEX", repeated(async () => (await kelp.lock("lock")).release()), repeated(plainLock));
await report("from a release to the next holder", "LPUSH to BLPOP", handOver, pop, 11);
await Promise.all([redis.quit(), blocking.quit()]);
