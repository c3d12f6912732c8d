// Adds and processes BullMQ jobs for scripts/bench-redis. src/redis/bullmq.rs passes the plan and reads the report, as JSON.
// Each port gets a connection with a queue and a worker, and has `pipeline` jobs in flight.
const { Queue, Worker } = require("bullmq");
const Redis = require("ioredis");

const { ports, pipeline, waitsForAof, seconds, dataBytes } = JSON.parse(process.argv[2]);
// Node.js compiles the library meanwhile.
const WARM_UP_MILLIS = 500;
// For the last jobs. Only a hang reaches it.
const END_TIMEOUT_MILLIS = 60_000;

// By the name of a job in flight, the function that reports its completion.
const completions = new Map();

function fail(error) {
  console.error(error);
  process.exit(1);
}

// BullMQ writes only by scripts. Those of one turn of the event loop are a pipeline, and share one WAITAOF.
function waitBehindScripts(connection) {
  const send = connection.sendCommand.bind(connection);
  let synced;
  async function sync() {
    await new Promise(setImmediate);
    synced = undefined;
    await connection.call("WAITAOF", 1, 1, 0);
  }
  connection.sendCommand = (command, stream) => {
    const reply = send(command, stream);
    return command.name.startsWith("eval") ? Promise.all([reply, (synced ??= sync())]).then(() => reply) : reply;
  };
}

async function connect(port) {
  const connection = new Redis({ host: "127.0.0.1", port, maxRetriesPerRequest: null }).on("error", fail);
  if (waitsForAof) waitBehindScripts(connection);
  const queue = new Queue("rate", { connection }).on("error", fail);
  const worker = new Worker("rate", async () => {}, { connection, concurrency: pipeline }).on("error", fail);
  worker.on("failed", (_, error) => fail(error));
  worker.on("completed", (job) => completions.get(job.name)());
  await Promise.all([queue.waitUntilReady(), worker.waitUntilReady()]);
  return queue;
}

async function main() {
  const queues = await Promise.all(ports.map(connect));
  const start = performance.now() + WARM_UP_MILLIS;
  const end = start + seconds * 1000;
  setTimeout(fail, end - performance.now() + END_TIMEOUT_MILLIS, "a job is not completed");
  const report = { jobCount: 0, latencyMillis: [] };
  async function produce(queue, name) {
    while (performance.now() < end) {
      const added = performance.now();
      const completion = new Promise((resolve) => completions.set(name, resolve));
      await Promise.all([queue.add(name, "x".repeat(dataBytes), { removeOnComplete: true }), completion]);
      const completed = performance.now();
      report.jobCount++;
      if (start <= completed && completed < end) report.latencyMillis.push(completed - added);
    }
  }
  const producers = queues.flatMap((queue) => Array(pipeline).fill(queue));
  await Promise.all(producers.map((queue, number) => produce(queue, `job${number}`)));
  process.stdout.write(JSON.stringify(report), () => process.exit(0));
}

main().catch(fail);
