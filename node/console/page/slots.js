// The keys, bytes and requests of all shards by slot. It is loaded when the user asks for them.

/** @import { Content, SlotSummary, Usage } from "./types.js" */
import { ApiError, load } from "./api.js";
import { $, el, render, table } from "./dom.js";
import { clock, count, sentence, size } from "./format.js";
import { state, update, watch } from "./state.js";

const COLUMNS = ["Slots", "Keys", "Bytes", "Requests since start"];

/** @type {(label: string, usage: Usage) => Content[]} */
const row = (label, { keys, bytes, requests }) =>
  [label, count(keys), size(bytes), count(requests)];

/** @type {(shard: SlotSummary) => Element} */
function section(shard) {
  const notes = [...shard.notes];
  if (shard.other_bytes) notes.push(`the other databases have ${size(shard.other_bytes)}`);
  if (shard.halving_slot) {
    notes.push(`a split at slot ${shard.halving_slot} comes closest to halving the bytes`);
  }
  return el("div.stack", el("h3", `Shard ${shard.shard}`),
    shard.has_answered && table(`Slots of shard ${shard.shard}`, COLUMNS, [
      row("All", shard.total),
      ...shard.ranges.map((range) => row(`${range.first_slot}–${range.last_slot}`, range)),
      ...shard.largest.map((usage) => row(`Largest: ${usage.slot}`, usage)),
      ...shard.busiest.map((usage) => row(`Busiest: ${usage.slot}`, usage)),
    ]),
    el("p.dim.small", notes.map(sentence).join(" ")));
}

function showSlots() {
  const { slots } = state;
  if (!slots) return;
  render($("slots"), slots instanceof ApiError ? el("p.empty", slots.message)
    : [el("p.dim.small", `Measured at ${clock(slots.at_ms)}.`), slots.shards.map(section)]);
}

export const measure = async () => update({ slots: await load("slots") });

watch(["slots"], showSlots);
