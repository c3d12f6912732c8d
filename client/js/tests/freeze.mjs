// Holds locks while scripts/checks/kelp-commands freezes the first node of TEST_PORTS.
// It releases half of them at its first line of input, and the others at the second.
import { createInterface } from "node:readline";
import { Kelp } from "kelp-client";
import { cluster, sentinel } from "./clients.mjs";

// The settings of the manual's example.
const TTL_MS = 10_000;
const OPTIONS = { socketTimeout: 5000, sentinelCommandTimeout: 5000, enableReadyCheck: false };
// The tags are in different thirds of the slots, so each node has a lock of a cluster client.
const WAYS = [[sentinel, "a"], [cluster, "a"], [cluster, "b"], [cluster, "c"]];

const opened = [];
const take = (name) =>
  Promise.all(WAYS.map(([way, tag]) => {
    opened.push(way(OPTIONS));
    return new Kelp(opened.at(-1)).lock(`frozen/${name}/js/${way.name}{${tag}}`, { ttlMs: TTL_MS, waitMs: 0 });
  }));

const [groups, releases] = [[await take("early"), await take("late")], []];
console.log("held");
for await (const line of createInterface(process.stdin)) {
  if (line === "release") releases.push(...groups.shift().map((lock) => lock.release()));
}
await Promise.all(releases);
opened.forEach((redis) => redis.disconnect());
