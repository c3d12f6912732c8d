// A proxy before one node, which loses or replaces replies.
import { once } from "node:events";
import { connect, createServer } from "node:net";
import { HOST, PORTS } from "./clients.mjs";

export async function startProxy() {
  // A fault is text in a request and a function. That returns the reply, or nothing to disconnect.
  const proxy = { faults: [], requests: "", isSilent: false, isDown: false };
  proxy.answer = (text, reply) => proxy.faults.push([text, () => reply]);
  proxy.loseReply = (text) => proxy.answer(text, undefined);
  const server = createServer((client) => {
    if (proxy.isDown) return client.destroy();
    const node = connect(PORTS.plain[0], HOST);
    let pending;
    client.on("data", (data) => {
      proxy.requests += data;
      if (proxy.faults.length > 0 && data.includes(proxy.faults[0][0])) [, pending] = proxy.faults.shift();
      node.write(data);
    });
    node.on("data", async (data) => {
      const reply = pending ? await pending() : data;
      pending = undefined;
      if (reply === undefined) client.destroy();
      else if (!proxy.isSilent) client.write(reply);
    });
    client.on("error", () => {}).on("close", () => node.destroy());
    node.on("error", () => {}).on("close", () => client.destroy());
  });
  await once(server.listen(0, HOST), "listening");
  proxy.port = server.unref().address().port;
  return proxy;
}
