// Writes without pause through Sentinel, and prints a line for each acknowledged write. Usage: PORT...
const Redis = require("ioredis");

const client = new Redis({
  sentinels: process.argv.slice(2).map((port) => ({ host: "127.0.0.1", port: Number(port) })),
  name: "any-name",
  connectTimeout: 1000,
  socketTimeout: 1000,
  sentinelCommandTimeout: 1000,
});
client.on("error", (error) => console.error(error.message));

async function main() {
  for (;;) {
    await client.incr("counter").then(console.log, (error) => console.error(error.message));
    await new Promise((resolve) => setTimeout(resolve, 20));
  }
}
main();
