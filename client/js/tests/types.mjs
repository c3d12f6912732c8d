// Is never run. The check compiles it as TypeScript, for ES modules and for CommonJS, against the installed package.
import { Cluster, Redis } from "ioredis";
import { Kelp, OutcomeUnknownError } from "kelp-client";

export async function use() {
  const [text, binary] = [new Kelp(new Redis()), new Kelp(new Cluster([]), { buffers: true })];
  for await (const entry of text.range({ prefix: "a" })) entry.key.toUpperCase();
  for await (const change of await binary.watch("a", { after: 1n })) change.value?.readUInt8();
  await text.once("INCRBY", "a", 2, { id: "b" }).catch((error) => error instanceof OutcomeUnknownError && error.id);
  await using lock = await text.lock("a");
  await using watch = await text.watch("a", { after: lock.token });
  watch.close();
  // @ts-expect-error A value may be null.
  (await text.get("a")).value.trim();
  // @ts-expect-error The option is ifRevision.
  await text.set("a", "b", { revision: 1n });
  // @ts-expect-error A token is a bigint.
  return (await text.withLock("a", {}, (lock) => lock.token)) + 1;
}
