// Adds and processes BullMQ jobs for scripts/bench-redis, and prints jobs per second as `redis-benchmark --csv` does.
// Arguments: port, jobs, jobs in flight, bytes of a job's data.
const { Queue, Worker } = require("bullmq");

const [port, jobs, concurrency, dataBytes] = process.argv.slice(2).map(Number);
const connection = { host: "127.0.0.1", port, maxRetriesPerRequest: null };

function fail(error) {
  console.error(error);
  process.exit(1);
}

async function main() {
  const queue = new Queue("rate", { connection }).on("error", fail);
  const worker = new Worker("rate", async () => {}, { connection, concurrency }).on("error", fail);
  worker.on("failed", (_, error) => fail(error));
  await Promise.all([queue.waitUntilReady(), worker.waitUntilReady()]);
  let added = 0;
  let completed = 0;
  const done = new Promise((resolve) => worker.on("completed", () => ++completed === jobs && resolve()));
  async function produce() {
    while (added++ < jobs) await queue.add("job", "x".repeat(dataBytes), { removeOnComplete: true });
  }
  const begun = performance.now();
  await Promise.all([done, ...Array.from({ length: concurrency }, produce)]);
  console.log(`"bullmq","${(jobs * 1000) / (performance.now() - begun)}"`);
}

main().then(() => process.exit(0), fail);
