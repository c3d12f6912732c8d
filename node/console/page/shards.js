// The table of all shards. It is loaded only in a cluster that has several.

/** @import { Content, Shard, Shards } from "./types.js" */
import { ApiError } from "./api.js";
import { $, el, render, showOnly, table } from "./dom.js";
import { count, size } from "./format.js";
import { state, watch } from "./state.js";

const COLUMNS = ["Shard", "State", "Slots", "Nodes", "Can lose", "Tables", "Writes/s"];

/** @type {(shard: Shard) => [tone: string, text: string]} */
function stateOf({ load, split, nodes }) {
  if (!load) return ["bad", nodes.length ? "No answer" : "Not restored"];
  if (!load.leader) return ["bad", "No leader"];
  if (load.rejoining) return ["bad", `Rejoining: ${load.rejoining}`];
  if (load.silent.length) return ["warn", `No answer from node ${load.silent.join(", ")}`];
  if (split) {
    return ["plain", `Splitting into shard ${split.child}: ${split.progress || "planned"}`];
  }
  return ["good", load.is_cleaning ? "Cleaning up" : "Serving"];
}

/** @type {(shard: Shard, consoles: Shards["consoles"]) => Content[]} */
function row(shard, consoles) {
  const { load } = shard;
  const [tone, word] = stateOf(shard);
  const nodes = shard.nodes.map(({ id, name }, place) =>
    [place > 0 && ", ", consoles[id] ? el("a", { href: consoles[id] }, name) : name]);
  return [
    el("a", { href: `?shard=${shard.shard}`, "aria-label": `Shard ${shard.shard}` }, shard.shard),
    el(`span.dot.${tone}`, word), `${shard.first_slot}–${shard.last_slot}`, nodes,
    count(load?.can_lose), size(load?.bytes), count(load?.writes_per_second),
  ];
}

function showShards() {
  const { cluster, shards } = state;
  const answer = state.failure ?? shards;
  showOnly({ shards });
  if (!answer) return;
  render($("shards"), el("h2", "Shards"), answer instanceof ApiError
    ? el("p.empty", answer.message)
    : [
      table("Shards", COLUMNS, answer.shards.map((shard) => row(shard, answer.consoles))),
      el("p.dim.small", `Nodes, charts, events and disks are those of shard ${cluster?.shard}. `,
        "Select a number to see another."),
    ]);
}

watch(["shards", "failure"], showShards);
