// Works until its input closes, while scripts/checks/kelp-commands kills and cuts off leaders.
// The counters below js/ show its progress. It shares one lock with the Python program.
import { deepEqual, equal, ok } from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { Kelp, LockLostError } from "kelp-client";
import { cluster, collect, plain, sentinel } from "./clients.mjs";

const input = process.stdin.resume();
// The options with which the manual leaves a node that is cut off.
const LEAVING = { enableReadyCheck: false, reconnectOnError: (error) => /^(CLUSTERDOWN|LOADING)/.test(error.message) };

// Adds 1 in both ways in turn, while a watch waits and a lock is held. Returns the sum.
async function count(kelp, key) {
  const watch = (await kelp.watch(key))[Symbol.asyncIterator]();
  const lock = await kelp.lock(`held/${key}`, { ttlMs: 60_000 });
  let total = 0;
  while (!input.readableEnded) {
    const changes = Promise.all([watch.next(), watch.next()]);
    await lock.renew();
    equal(await kelp.once("INCR", key), ++total);
    const [entry] = await collect(kelp.range({ prefix: key }));
    ok(await kelp.set(key, ++total, { ifRevision: entry.revision }));
    deepEqual((await changes).map((change) => change.value), [entry, await kelp.get(key)]);
  }
  await Promise.all([watch.return(), lock.release()]);
  return total;
}

async function addUnderLock(kelp) {
  while (!input.readableEnded) {
    try {
      await kelp.withLock("shared/lock", { ttlMs: 2000 }, async (lock) => {
        const { value } = await kelp.get("shared/total");
        await lock.renew();
        equal(await lock.once("INCR", "shared/total"), Number(value) + 1);
        await lock.once("RPUSH", "shared/tokens", lock.token);
      });
    } catch (error) {
      if (!(error instanceof LockLostError)) throw error;
    }
    // Waiters have no order, so the others need a chance.
    await sleep(100);
  }
}

async function work(way) {
  const [redis, key] = [way(way === sentinel ? LEAVING : {}), `js/${way.name}`];
  const kelp = new Kelp(redis, { retryForMs: 60_000 });
  const [total] = await Promise.all([count(kelp, key), addUnderLock(kelp)]);
  redis.disconnect();
  console.log(`${key}: ${total} writes were executed once and watched once`);
}

await Promise.all([plain, sentinel, cluster].map(work));
