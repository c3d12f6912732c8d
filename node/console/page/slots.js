// The keys, bytes and requests of all shards by slot. It is loaded when the user asks for them.

/** @import { ApiError, Content, SlotSummary, Usage } from "./console.js" */
import { $, api, capital, count, el, render, size, table } from "./console.js";

const COLUMNS = ["Slots", "Keys", "Bytes", "Requests since start"];

/** @type {(label: string, usage: Usage) => Content[]} */
const row = (label, { keys, bytes, requests }) => [label, count(keys), size(bytes), count(requests)];

/** @type {(shard: SlotSummary) => HTMLElement} */
function section(shard) {
  const notes = [...shard.notes];
  if (shard.other_bytes) notes.push(`the other databases have ${size(shard.other_bytes)}`);
  if (shard.halving_slot) notes.push(`a split at slot ${shard.halving_slot} comes closest to halving the bytes`);
  return el("div.stack", el("h3", `Shard ${shard.shard}`),
    shard.has_answered && table(`Slots of shard ${shard.shard}`, COLUMNS, [
      row("All", shard.total),
      ...shard.ranges.map((range) => row(`${range.first_slot}–${range.last_slot}`, range)),
      ...shard.largest.map((usage) => row(`Largest: ${usage.slot}`, usage)),
      ...shard.busiest.map((usage) => row(`Busiest: ${usage.slot}`, usage)),
    ]),
    el("p.dim.small", notes.map((note) => `${capital(note)}.`).join(" ")));
}

/** @returns {Promise<void>} */
export async function showSlots() {
  try {
    const { shards } = /** @type {{ shards: SlotSummary[] }} */ (await api("GET", "slots"));
    render($("slots"), shards.map(section));
  } catch (error) {
    render($("slots"), el("p.empty", /** @type {ApiError} */ (error).message));
  }
}
