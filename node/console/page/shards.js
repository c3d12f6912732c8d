// The table of all shards. It is loaded only in a cluster that has several.

/** @import { ApiError, Content, Shard, Shards } from "./console.js" */
import { $, api, count, el, render, size, table } from "./console.js";

const COLUMNS = ["Shard", "State", "Slots", "Nodes", "Can lose", "Tables", "Writes/s"];

// A shard that is down delays the answer beyond the next poll.
let isAsking = false;

/** @type {(shard: Shard) => [tone: string, text: string]} */
function stateOf({ load, split, nodes }) {
  if (!load) return ["bad", nodes.length ? "No answer" : "Not restored"];
  if (!load.leader) return ["bad", "No leader"];
  if (load.rejoining) return ["bad", `Rejoining: ${load.rejoining}`];
  if (load.silent.length) return ["warn", `No answer from node ${load.silent.join(", ")}`];
  if (split) return ["plain", `Splitting into shard ${split.child}: ${split.progress || "planned"}`];
  return ["good", load.is_cleaning ? "Cleaning up" : "Serving"];
}

/** @type {(shard: Shard, consoles: Shards["consoles"]) => Content[]} */
function row(shard, consoles) {
  const { load } = shard;
  const [tone, state] = stateOf(shard);
  const nodes = shard.nodes.flatMap(({ id, name }, place) =>
    [place > 0 && ", ", consoles[id] ? el("a", { href: consoles[id] }, name) : name]);
  const figures = load ? [load.can_lose, size(load.bytes), count(load.writes_per_second)] : ["–", "–", "–"];
  const link = el("a", { href: `?shard=${shard.shard}`, "aria-label": `Shard ${shard.shard}` }, shard.shard);
  return [
    link, el(`span.dot.${tone}`, state), `${shard.first_slot}–${shard.last_slot}`, nodes, ...figures,
  ];
}

/** @param {number} shown The shard that the overview is about. */
export async function showShards(shown) {
  if (isAsking) return;
  isAsking = true;
  try {
    const { shards, consoles } = /** @type {Shards} */ (await api("GET", "shards"));
    render($("shards"), el("h2", "Shards"),
      table("Shards", COLUMNS, shards.map((shard) => row(shard, consoles))),
      el("p.dim.small", `Nodes, charts, events and disks are those of shard ${shown}. Select a number to see another.`));
  } catch (error) {
    render($("shards"), el("h2", "Shards"), el("p.empty", /** @type {ApiError} */ (error).message));
  }
  isAsking = false;
}
