// The package against real nodes. The process exits only if no watch or lock leaves a connection or timer.
import { deepEqual, equal, ok, rejects, throws } from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { createRequire } from "node:module";
import { afterEach, beforeEach, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { HistoryTrimmedError, Kelp, LockLostError, LockTimeoutError, NotKelpError } from "kelp-client";
import { PORTS, cluster, collect, plain, sentinel } from "./clients.mjs";
import { startProxy } from "./proxy.mjs";

const opened = [];
let key, other, kelp, proxy;

function open(redis) {
  opened.push(redis);
  return redis;
}
const proxied = (options) => open(plain({ port: proxy.port, retryStrategy: () => 10, ...options }));
const keysOf = async (range) => (await collect(range)).map((entry) => entry.key);

async function until(condition) {
  for (const end = performance.now() + 60_000; !(await condition()); await sleep(10)) ok(performance.now() < end);
}

beforeEach(async () => {
  [key, other, kelp, proxy] = [`${randomUUID()}/`, open(plain()), new Kelp(open(plain())), await startProxy()];
});
afterEach(() => opened.splice(0).forEach((redis) => redis.disconnect()));

async function useEverything(kelp, key) {
  const watch = await kelp.watch(key);
  deepEqual(await kelp.get(key), { key, value: null, revision: 0n, type: "none" });
  const revision = await kelp.set(key, "é", { ifRevision: 0 });
  const entry = { key, value: "é", revision, type: "string" };
  equal(await kelp.set(key, "b", { ifRevision: 0n }), null);
  deepEqual(await kelp.get(key), entry);
  deepEqual(await collect(kelp.range({ prefix: key, snapshot: true })), [entry]);
  equal(await kelp.delete(key, { ifRevision: revision - 1n }), false);
  equal(await kelp.delete(key, { ifRevision: String(revision) }), true);
  const [written, deleted] = await collect(watch, 2);
  deepEqual([written, deleted.type], [entry, "none"]);
  for (const id of [key, key, undefined]) await kelp.once("INCR", key, { id });
  equal(await kelp.once("EVAL", "return redis.call('GET', KEYS[1])", 1, key), "2");
  await kelp.withLock(`${key}lock`, {}, async (lock) => {
    await lock.renew();
    equal(await lock.once("GETDEL", key), "2");
    equal(await lock.once("GETDEL", key), null);
  });
  deepEqual(await collect(kelp.range({ prefix: key })), []);
}

for (const way of [plain, sentinel, cluster]) {
  for (const options of [
    {},
    { protocol: 2, keyPrefix: "é:", stringNumbers: true },
    { replyMapping: "resp3", enableAutoPipelining: true },
    { lazyConnect: true, enableOfflineQueue: false },
  ]) {
    test(`${way.name} works with ${JSON.stringify(options)}`, () => useEverything(new Kelp(open(way(options))), key));
  }
}

test("require and import give the same classes", async () => {
  const imported = await import("kelp-client");
  const required = createRequire(import.meta.url)("kelp-client");
  equal(required.Kelp, Kelp);
  for (const name of Object.keys(required)) equal(imported[name], required[name]);
});

test("the selected database is used", async () => {
  await other.set(key, "zero");
  const redis = open(plain({ db: 3 }));
  await useEverything(new Kelp(redis), key);
  await redis.select(4);
  await useEverything(new Kelp(redis), key);
  equal(await other.get(key), "zero");
});

test("a call during a reconnect goes to the selected database", async () => {
  const redis = open(plain());
  await redis.select(4);
  redis.disconnect(true);
  await once(redis, "connecting");
  await new Kelp(redis).once("INCR", key);
  deepEqual([await redis.get(key), await other.get(key)], ["1", null]);
});

test("keyPrefix bounds a range and covers each key of a command", async () => {
  const prefixed = new Kelp(open(plain({ keyPrefix: `${key}p:` })));
  await other.mset(`${key}o`, 0, `${key}q`, 0);
  await prefixed.once("MSET", "a", 1, Buffer.from("b"), 2, "c", 3);
  deepEqual(await other.mget(`${key}p:a`, `${key}p:b`), ["1", "2"]);
  deepEqual(await keysOf(prefixed.range()), ["a", "b", "c"]);
  deepEqual(await keysOf(prefixed.range({ start: "b", end: "c" })), ["b"]);
  await rejects(prefixed.once("NEWCOMMAND", "a"), /cannot add keyPrefix/);
});

test("shards work with tags", async () => {
  for (const redis of [plain({ port: PORTS.shards_plain[0] }), cluster({}, PORTS.shards_cluster)].map(open)) {
    const [kelp, prefix] = [new Kelp(redis), randomUUID()];
    // These tags are in different halves of the slots.
    const keys = [`${prefix}{a}`, `${prefix}{b}`];
    for (const key of keys) {
      await useEverything(kelp, key);
      await kelp.set(key, 1);
    }
    deepEqual(await keysOf(kelp.range({ prefix })), keys);
    await rejects(kelp.watch(prefix), /CROSSSLOT.*tag/);
  }
});

test("binary data is kept or refused", async () => {
  const [binary, watch] = [new Kelp(other, { buffers: true }), await kelp.watch(key)];
  const name = Buffer.from(`${key}\xff\0`, "latin1");
  const revision = await binary.set(name, new Uint8Array([254]), { ttlMs: 600_000 });
  ok((await other.ttl(name)) > 500);
  const entries = await collect(binary.range({ prefix: name.subarray(0, -1) }));
  deepEqual(entries, [{ key: name, value: Buffer.from([254]), revision, type: "string" }]);
  await rejects(collect(watch), /buffers: true/);
  ok(watch.revision < revision);
});

test("revisions beyond 2^53 are exact", async () => {
  const [kelp, large] = [new Kelp(proxied()), 2n ** 53n + 1n];
  proxy.answer("KELP.GET", `*3\r\n$1\r\nv\r\n$16\r\n${large}\r\n$6\r\nstring\r\n`);
  equal((await kelp.get(key)).revision, large);
  proxy.answer(String(large), `$16\r\n${large + 2n}\r\n`);
  equal(await kelp.set(key, 1, { ifRevision: large }), large + 2n);
  proxy.answer(String(large), `*2\r\n$16\r\n${large + 4n}\r\n*0\r\n`);
  equal((await kelp.watch(key, { after: large })).revision, large + 4n);
  await rejects(kelp.set(key, 1, { ifRevision: Number(large) }), /safe integer/);
});

test("ranges have bounds, order and pages", async () => {
  const keys = Array.from({ length: 1010 }, (_, number) => key + String(number).padStart(4, "0"));
  await other.mset(keys.flatMap((name) => [name, "old"]));
  deepEqual(await keysOf(kelp.range({ start: keys[2], limit: 1002 })), keys.slice(2, 1004));
  const down = await collect(kelp.range({ start: keys[2], end: keys[4], reverse: true, values: false }));
  deepEqual(down.flatMap((entry) => [entry.key, entry.value]), [keys[3], null, keys[2], null]);
  const [snapshot, values] = [kelp.range({ prefix: key, snapshot: true }), []];
  throws(() => snapshot.revision, /first page/);
  for await (const entry of snapshot) if (values.push(entry.value) === 1) await other.set(keys.at(-1), "new");
  deepEqual(values, Array(1010).fill("old"));
  equal((await collect(await kelp.watch(key, { after: snapshot.revision }), 1))[0].value, "new");
});

test("a range passes an empty page and reports a lost snapshot", async () => {
  proxy.answer("KELP.RANGE", "*3\r\n$1\r\nc\r\n$1\r\n7\r\n*0\r\n");
  proxy.answer("CURSOR", "-NOSNAPSHOT ended\r\n");
  await rejects(collect(new Kelp(proxied()).range({ prefix: key, snapshot: true })), { name: "SnapshotLostError" });
});

test("a watch resumes within a revision without a gap", async () => {
  const watch = await kelp.watch(key);
  await other.mset(`${key}a`, 1, `${key}b`, 2);
  const [first] = await collect(watch, 1);
  const resumed = await kelp.watch(key, { after: watch.revision });
  deepEqual(await collect(resumed, 2), [first, ...(await collect(watch, 1))]);
  ok(watch.revision >= first.revision);
});

test("a watch waits within the timeout of the connection", async () => {
  const changes = collect(await new Kelp(proxied({ commandTimeout: 500 })).watch(key), 1);
  await until(() => proxy.requests.split("BLOCK\r\n$3\r\n250").length > 3);
  equal(await kelp.set(key, 1), (await changes)[0].revision);
});

test("a waiting watch leaves the user's connection free, and can be closed", async () => {
  const redis = proxied();
  proxy.faults.push(["BLOCK", () => new Promise(() => {})]);
  const watch = await new Kelp(redis).watch(key);
  const changes = collect(watch);
  await until(() => proxy.faults.length === 0);
  equal(await redis.ping(), "PONG");
  await rejects(collect(watch), /another loop/);
  watch.close();
  deepEqual(await changes, []);
});

test("a watch ends with its signal, and with the user's connection", async () => {
  await rejects(kelp.watch(key, { signal: AbortSignal.timeout(100) }).then(collect), { name: "TimeoutError" });
  const changes = collect(await new Kelp(other).watch(key));
  other.disconnect();
  await rejects(changes, { name: "UnavailableError", message: /closed/ });
});

test("a watch reports history that is gone", async () => {
  const kelp = new Kelp(open(plain({ db: 9 })));
  const watch = await kelp.watch(key);
  await kelp.once("MSET", ...Array(4000).keys());
  await kelp.once("FLUSHDB");
  await rejects(collect(watch), HistoryTrimmedError);
  await rejects(kelp.watch(key, { after: 2n ** 63n }), HistoryTrimmedError);
});

for (const options of [{}, { maxRetriesPerRequest: 0 }, { autoResendUnfulfilledCommands: false }]) {
  test(`a lost reply changes no result with ${JSON.stringify(options)}`, async () => {
    const kelp = new Kelp(proxied({ db: 2, ...options }));
    const revision = async () => (await kelp.get(key)).revision;
    for (const reply of [undefined, "-INDOUBT unknown\r\n", "-LOADING wait\r\n"]) proxy.answer("KELP.ONCE", reply);
    equal(await kelp.once("INCR", key), 1);
    proxy.loseReply("KELP.ONCE");
    equal(await kelp.set(key, 5, { ifRevision: await revision() }), await revision());
    proxy.loseReply("KELP.ONCE");
    equal(await kelp.delete(key), true);
    ["KELP.ONCE", "PEXPIRE", "DEL"].forEach(proxy.loseReply);
    await kelp.withLock(key, { waitMs: 0 }, async (lock) => {
      equal(lock.token, await revision());
      await lock.renew();
    });
    deepEqual(proxy.faults, []);
  });
}

test("a write of unknown outcome can be repeated, and ioredis does not resend it", async () => {
  const redis = proxied({ maxRetriesPerRequest: null });
  await redis.ping();
  proxy.isDown = true;
  proxy.loseReply("incr");
  const error = await new Kelp(redis, { retryForMs: 200 }).once("INCR", key).catch((error) => error);
  equal(error.name, "OutcomeUnknownError");
  proxy.isDown = false;
  equal(await redis.get(key), "1");
  equal(proxy.requests.match(/incr/g).length, 1);
  equal(await kelp.once("INCR", key, { id: error.id }), 1);
});

test("a lock outlives its TTL with one token", async () => {
  const lock = await kelp.lock(key, { ttlMs: 3000 });
  const { token } = lock;
  await rejects(kelp.lock(key, { waitMs: 3200 }), LockTimeoutError);
  ok((await kelp.get(key)).revision > token && lock.token === token);
  await lock.release();
  await lock.release();
  ok(!lock.held && !lock.signal.aborted);
  ok((await kelp.withLock(key, { waitMs: 0 }, (successor) => successor.token)) > token);
});

test("await using releases a lock and closes a watch", async () => {
  let changes;
  await rejects(async () => {
    await using lock = await kelp.lock(key);
    await using watch = await kelp.watch(`${key}other`);
    changes = collect(watch);
    ok(lock.held);
    throw new SyntaxError();
  }, SyntaxError);
  deepEqual([await other.exists(key), await changes], [0, []]);
});

test("large integers are exact or an error", async () => {
  const large = 2n ** 60n + 1n;
  await using lock = await kelp.lock(`${key}lock`);
  equal(await lock.once("INCRBY", key, large), large);
  equal(await lock.once("HINCRBY", `${key}hash`, "field", -large), -large);
  await rejects(lock.once("BITFIELD", `${key}bits`, "INCRBY", "i64", 0, large), /was executed/);
  await rejects(kelp.once("INCR", key, { id: key }), /was executed.*stringNumbers/);
  const digits = new Kelp(open(plain({ stringNumbers: true })));
  equal(await digits.once("INCR", key, { id: key }), String(large + 1n));
  equal(await digits.withLock(`${key}other`, {}, (own) => own.once("DECR", key)), String(large));
});

test("a very long string is listed and watched without its value", async () => {
  const watch = await kelp.watch(key);
  await other.setbit(key, 200_000_000, 1);
  const [entry] = await collect(kelp.range({ prefix: key }));
  deepEqual([entry.value, entry.type, await collect(watch, 1)], [null, "string", [entry]]);
  await other.del(key);
});

test("a lock is renewed while its connection is blocked", async () => {
  await using lock = await new Kelp(other).lock(key, { ttlMs: 3000 });
  await other.blpop(`${key}empty`, 3.2);
  ok(lock.held);
});

test("each use of a lost lock throws", async () => {
  for (const [name, ...args] of [["renew"], ["release"], ["once", "DEL", key]]) {
    const [lock, warning] = [await kelp.lock(key), once(process, "warning")];
    await other.set(key, "another holder");
    await rejects(lock[name](...args), LockLostError);
    deepEqual(await warning, [lock.signal.reason]);
    await rejects(lock.release(), LockLostError);
    equal(await other.getdel(key), "another holder");
  }
});

test("withLock throws the error of its work, or else the loss", async () => {
  await rejects(kelp.withLock(key, {}, () => other.del(key)), LockLostError);
  await rejects(kelp.withLock(key, {}, () => other.del(key).then(() => JSON.parse("{"))), SyntaxError);
  await rejects(kelp.withLock(key, {}, () => JSON.parse("{")), SyntaxError);
  equal(await other.exists(key), 0);
});

test("a lock reports its expiry, also while a renewal hangs", async () => {
  const unrenewed = await kelp.lock(`${key}unrenewed`, { ttlMs: 1000, keepAlive: false });
  const lock = await new Kelp(proxied()).lock(key, { ttlMs: 1000 });
  proxy.isSilent = true;
  await until(() => lock.signal.aborted && unrenewed.signal.aborted);
  await rejects(lock.release(), LockLostError);
});

test("a grant that has expired before its reply is no lock", async () => {
  proxy.faults.push(["KELP.ONCE", () => until(() => other.setnx(key, 1))]);
  await rejects(new Kelp(proxied()).lock(key, { ttlMs: 100, waitMs: 0 }), LockTimeoutError);
});

test("lasting errors are thrown at once", async () => {
  proxy.answer("KELP.GET", "-ERR unknown command 'KELP.GET', with args\r\n");
  await rejects(new Kelp(proxied()).get(key), NotKelpError);
  await rejects(kelp.once("GET", key), { name: "ReplyError", message: /takes a write/ });
});

test("wrong connections and arguments are refused", async () => {
  throws(() => new Kelp(other.pipeline()), /pipeline/);
  throws(() => new Kelp(other, { retryForMs: 600_000 }), /retryForMs/);
  throws(() => kelp.range("a"), /expected options/);
  await rejects(kelp.set(key, 1, { revision: 1n }), /expected options/);
  await rejects(kelp.set(key, 1, { ifRevision: undefined }), /ifRevision/);
  await rejects(kelp.set(key, undefined), /a value/);
  await rejects(kelp.lock(key, { ttlMs: 0 }), /ttlMs/);
  equal(await other.exists(key), 0);
});

test("a denied repetition leaves the outcome unknown", async () => {
  proxy.answer("KELP.ONCE", "-INDOUBT unknown\r\n");
  proxy.answer("KELP.ONCE", "-NOPERM no longer allowed\r\n");
  await rejects(new Kelp(proxied()).once("INCR", key), { name: "OutcomeUnknownError" });
});

test("a lock is lost after the machine has slept", async (context) => {
  const [lock, read] = [await kelp.lock(key), Date.now];
  context.mock.method(Date, "now", () => read() + 60_000);
  equal(lock.held, false);
  await rejects(lock.release(), LockLostError);
});
