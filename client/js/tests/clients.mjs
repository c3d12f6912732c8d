// Connections to the clusters that scripts/checks/kelp-commands starts.
import { Cluster, Redis } from "ioredis";

export const HOST = "127.0.0.1";
export const PORTS = JSON.parse(process.env.TEST_PORTS);

const nodes = (ports) => ports.map((port) => ({ host: HOST, port }));
const quiet = (redis) => redis.on("error", () => {});

export const plain = (options) => quiet(new Redis({ host: HOST, port: PORTS.plain[0], ...options }));
export const sentinel = (options) => quiet(new Redis({ sentinels: nodes(PORTS.plain), name: "mymaster", ...options }));
export const cluster = (redisOptions, ports = PORTS.cluster) => quiet(new Cluster(nodes(ports), { redisOptions }));

export async function collect(iterable, count = Infinity) {
  const items = [];
  for await (const item of iterable) if (items.push(item) === count) break;
  return items;
}
