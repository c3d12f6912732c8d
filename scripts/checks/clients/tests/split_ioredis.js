// Counts with ioredis and runs BullMQ jobs, with their default options, until SIGTERM. Any error ends it.
// Usage: HOST PORT resp|resp-cluster
const assert = require("node:assert/strict");
const { setTimeout: sleep } = require("node:timers/promises");
const { Queue, Worker } = require("bullmq");
const { Cluster, Redis } = require("ioredis");

const [HOST, PORT, KIND] = process.argv.slice(2);
// Slot 12182 moves in the first split, and slot 5061 stays.
const TAGS = [`{foo}${KIND}`, `{bar}${KIND}`];
const PAUSE_MS = 50;

let isStopping = false;
process.on("SIGTERM", () => (isStopping = true));

function fail(error) {
  console.error(error);
  process.exit(1);
}

function connect() {
  const node = { host: HOST, port: Number(PORT) };
  // A worker of BullMQ demands this option of a plain client.
  return (KIND === "resp" ? new Redis({ ...node, maxRetriesPerRequest: null }) : new Cluster([node])).on("error", fail);
}

// Returns the number of steps. The last one begins after SIGTERM.
async function repeat(step) {
  for (let count = 1; ; count++) {
    const isLast = isStopping;
    await step(count);
    if (isLast) return count;
    await sleep(PAUSE_MS);
  }
}

function increment(tag) {
  const client = connect();
  return repeat(async (count) => {
    assert.equal(await client.incr(`${tag}:plain`), count);
    assert.deepEqual(await client.multi().incr(`${tag}:multi`).exec(), [[null, count]]);
  });
}

const working = new Set();

async function runJobs(tag) {
  const runs = [];
  const queue = new Queue(tag, { connection: connect() }).on("error", fail);
  const worker = new Worker(tag, async (job) => runs.push(job.data.count), { connection: connect() });
  worker.on("error", fail).on("failed", (_, error) => fail(error));
  worker.once("completed", () => {
    if (working.add(tag).size === TAGS.length) console.log("ready");
  });
  const added = await repeat((count) => queue.add("job", { count }));
  while ((await queue.getCompletedCount()) < added) await sleep(PAUSE_MS);
  assert.deepEqual(runs, Array.from({ length: added }, (_, index) => index + 1));
  return added;
}

async function total(work) {
  return (await Promise.all(TAGS.map(work))).reduce((sum, count) => sum + count);
}

Promise.all([total(increment), total(runJobs)]).then(([increments, jobs]) => {
  console.log(`ioredis, ${KIND}: ${2 * increments} increments, no error\nBullMQ, ${KIND}: ${jobs} jobs, each run once, no error`);
  process.exit(0);
}, fail);
