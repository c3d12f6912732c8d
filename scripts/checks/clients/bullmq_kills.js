// Adds and processes BullMQ jobs while scripts/checks/redis-apps kills nodes. The arguments are the Redis ports.
// Prints `ready` after the first job and adds jobs until its input closes. Every acknowledged job must complete. A job
// may run again only if its worker lost a connection and its completion was not acknowledged.
const assert = require("node:assert/strict");
const { once } = require("node:events");
const net = require("node:net");
const { setTimeout: sleep } = require("node:timers/promises");
const { Queue, Worker } = require("bullmq");

// Longer than an election, so that a change of leader alone expires no lock.
const LOCK_MS = 10_000;
// The kills take 30 s, and an interrupted job returns after LOCK_MS.
const RUN_MS_MAX = 120_000;
// Several jobs are active at each kill.
const ADD_PAUSE_MS = 10;
const JOB_MS = 50;

const ports = process.argv.slice(2).map(Number);
const lastRuns = new Map();
const errors = new Set();
const violations = [];
let repeats = 0;

function fail(reason) {
  console.error("BullMQ:", reason, "\nclient errors:", [...errors]);
  process.exit(1);
}

// Forwards to one node, and to the next when that refuses. Counts the established connections that a node ends.
async function startProxy(place) {
  const proxy = { breaks: 0 };
  const server = net.createServer({ noDelay: true }, (client) => {
    const tried = place;
    const node = net.connect({ host: "127.0.0.1", port: ports[tried], noDelay: true });
    let connected = false;
    node.on("connect", () => (connected = true));
    node.on("close", () => {
      if (!connected) place = (tried + 1) % ports.length;
      else if (!client.readableEnded && !client.destroyed) proxy.breaks++;
      client.destroy();
    });
    client.on("close", () => node.destroy());
    for (const socket of [client, node]) socket.on("error", (error) => errors.add(error.message));
    client.pipe(node).pipe(client, { end: false });
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const { port } = server.address();
  proxy.connection = { host: "127.0.0.1", port, maxRetriesPerRequest: null, retryStrategy: () => 100 };
  return proxy;
}

function startWorker(proxy) {
  async function work({ id }) {
    const last = lastRuns.get(id);
    if (last) {
      repeats++;
      if (last.completed) violations.push(`${id} ran again after its completion`);
      else if (last.breaks === last.proxy.breaks) violations.push(`${id} ran again without a broken connection`);
    }
    lastRuns.set(id, { proxy, breaks: proxy.breaks, completed: false });
    await sleep(JOB_MS);
  }
  const worker = new Worker("kills", work, {
    connection: proxy.connection,
    concurrency: 4,
    lockDuration: LOCK_MS,
    stalledInterval: 1000,
    maxStalledCount: ports.length,
  });
  worker.on("completed", ({ id }) => (lastRuns.get(id).completed = true));
  worker.on("error", (error) => errors.add(error.message));
}

async function main() {
  const proxies = await Promise.all(ports.map((_, place) => startProxy(place)));
  proxies.forEach(startWorker);
  const queue = new Queue("kills", { connection: (await startProxy(0)).connection });
  queue.on("error", (error) => errors.add(error.message));
  const acknowledged = [];
  let count = 0;
  // The client sends a command again after a broken connection; the id keeps that from adding a second job.
  const add = async () => acknowledged.push((await queue.add("job", {}, { jobId: `job-${count++}` })).id);

  await add();
  while (lastRuns.size === 0) await sleep(ADD_PAUSE_MS);
  console.log("ready");
  process.stdin.resume();
  while (!process.stdin.readableEnded) {
    await add().catch((error) => errors.add(error.message));
    await sleep(ADD_PAUSE_MS);
  }
  await add();
  while ((await queue.getJobCountByTypes("waiting", "active")) > 0) await sleep(JOB_MS);

  const completed = new Set(await queue.getRanges(["completed"], 0, -1));
  const lost = acknowledged.filter((id) => !completed.has(id) || !lastRuns.has(id));
  assert.equal(lost.length, 0, `${lost.length} acknowledged jobs are lost, first ${lost[0]}`);
  assert.deepEqual(violations, []);
  assert.ok(proxies.every((proxy) => proxy.breaks > 0), "a worker was not affected by any kill");
  console.log(`BullMQ: ${acknowledged.length} of ${count} jobs acknowledged, none lost, ${repeats} repeated after a kill`);
}

setTimeout(() => fail(`not finished after ${RUN_MS_MAX} ms`), RUN_MS_MAX);
main().then(() => process.exit(0), fail);
