// Publishes without pause through Sentinel, and prints each message that a second client receives. Usage: PORT...
// That client sends no commands, so only the events of Sentinel move it to another node.
const { createSentinel } = require("@redis/client");

function connect() {
  const client = createSentinel({
    sentinelRootNodes: process.argv.slice(2).map((port) => ({ host: "127.0.0.1", port: Number(port) })),
    name: "mymaster",
    sentinelClientOptions: { pingInterval: 300, socket: { connectTimeout: 1000, socketTimeout: 1000 } },
  });
  client.on("error", (error) => console.error(String(error)));
  return client.connect();
}

async function main() {
  const [publisher, subscriber] = await Promise.all([connect(), connect()]);
  await subscriber.subscribe("ticks", (message) => console.log(message));
  for (;;) {
    await publisher.publish("ticks", "tick").catch((error) => console.error(error.message));
    await new Promise((resolve) => setTimeout(resolve, 20));
  }
}
main();
