// Adds and processes BullMQ jobs for scripts/bench-redis. src/redis/bullmq.rs passes the plan and reads the report, as JSON.
// Each port gets a connection with a queue and a worker, and has `pipeline` jobs in flight.
const { setTimeout: sleep } = require("node:timers/promises");
const { Queue, Worker } = require("bullmq");
const Redis = require("ioredis");

const { ports, pipeline, waitsForAof, seconds, dataBytes } = JSON.parse(process.argv[2]);
// Node.js compiles the library meanwhile.
const WARM_UP_MILLIS = 500;
// Jobs complete in waves. So the measurement also lasts until it has so many for each one in flight.
const WAVES_MIN = 4;
// Between two completions. Only a hang reaches it.
const TIMEOUT_MILLIS = 60_000;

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
  const producers = queues.flatMap((queue) => Array(pipeline).fill(queue));
  const timeout = setTimeout(fail, TIMEOUT_MILLIS, "a job is not completed");
  const latencies = [];
  let isOver = false;
  async function produce(queue, name) {
    while (!isOver) {
      const added = performance.now();
      const completion = new Promise((resolve) => completions.set(name, resolve));
      await Promise.all([queue.add(name, "x".repeat(dataBytes), { removeOnComplete: true }), completion]);
      latencies.push(performance.now() - added);
      timeout.refresh();
    }
  }
  async function observe(millis, waves) {
    const [start, first] = [performance.now(), latencies.length];
    await sleep(millis);
    while (latencies.length - first < waves * producers.length) await sleep(5);
    const latencyMillis = latencies.slice(first);
    return { rate: (latencyMillis.length * 1000) / (performance.now() - start), latencyMillis };
  }
  const produced = Promise.all(producers.map((queue, number) => produce(queue, `job${number}`))).catch(fail);
  await observe(WARM_UP_MILLIS, 1);
  const measured = await observe(seconds * 1000, WAVES_MIN);
  isOver = true;
  await produced;
  process.stdout.write(JSON.stringify({ ...measured, jobCount: latencies.length }), () => process.exit(0));
}

main().catch(fail);
