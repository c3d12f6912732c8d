// The charts of the overview: keeps 15 minutes of samples and draws them as SVG and as tables.

import { $, clock, count, el, micros, nameOf, render, size, table, updates } from "./console.js";

const HISTORY_S = 900;
// The samples of the last seconds may not have arrived from all nodes yet.
const DELAY_S = 2;
const TABLE_ROWS = 30;
const COLOURS = 9;

const samples = new Map(); // Second, then node id, then series name.
const elections = new Map(); // The second of each, by event id.
let members = [];
let end = 0;
let pointed = null; // The pointer's place on the time axis, from 0 to 1.

const sum = (values) => values.reduce((total, value) => total + value);
const highest = (values) => Math.max(...values);
const short = new Intl.NumberFormat("en", { notation: "compact" }).format;
const percent = (ms) => ms == null ? "–" : `${count(ms < 100 ? ms / 10 : Math.round(ms / 10))} %`;
const mebibytes = (value) => size(value == null ? null : value * 2 ** 20);

/** A line that combines a series of all nodes. `at` gives its value in a second, or null. */
const combined = (name, style, series, combine) => ({
  name,
  style,
  at(second) {
    const values = [...samples.get(second)?.values() ?? []]
      .map((sample) => sample[series]).filter((value) => value != null);
    return values.length ? combine(values) : null;
  },
});

const perNode = (series) => members.map(({ id }) => ({
  name: nameOf(id),
  style: `s${(id - 1) % COLOURS}`,
  at: (second) => samples.get(second)?.get(id)?.[series] ?? null,
}));

const latency = (kind) => [
  combined("p50", "s0", `${kind}_p50_us`, highest),
  combined("p99", "s1", `${kind}_p99_us`, highest),
];

// `floor` is the lowest top of the axis, so that noise does not fill an idle chart.
const charts = () => [
  { title: "Requests per second", format: count, axis: short, floor: 10, lines: [
    combined("all", "s0", "requests", sum), combined("reads", "s1", "reads", sum),
    combined("writes", "s3", "writes", sum)] },
  { title: "Read latency, slowest node", format: micros, floor: 1000, lines: latency("read") },
  { title: "Write latency, slowest node", format: micros, floor: 1000, lines: latency("write") },
  { title: "Errors per second", format: count, axis: short, floor: 10, lines: [
    combined("no leader", "bad", "errors_no_leader", sum),
    combined("overloaded", "s2", "errors_overloaded", sum),
    combined("unavailable", "s3", "errors_unavailable", sum),
    combined("in doubt", "s1", "errors_outcome_unknown", sum),
    combined("other", "plain", "errors_other", sum)] },
  { title: "Log sync, p99", format: micros, floor: 1000, lines: perNode("sync_p99_us") },
  { title: "Lag in log entries", format: count, axis: short, floor: 10, lines: perNode("lag") },
  { title: "Processor, of one core", format: percent, floor: 100, lines: perNode("cpu_ms") },
  { title: "Memory", format: mebibytes, floor: 10, lines: perNode("memory_mib") },
  { title: "Connections", format: count, axis: short, floor: 10, lines: perNode("connections") },
  { title: "Keys", format: count, axis: short, floor: 10, lines: [
    combined("all databases", "s0", "keys", highest)] },
];

/** The next round number from `value` up whose half is round too. */
function roundUp(value) {
  const power = 10 ** Math.floor(Math.log10(value));
  return [1, 2, 3, 4, 6, 8, 10].find((step) => step * power >= value) * power;
}

/** Path data in a box of one unit a second by 100. A gap ends the line; a lone value is a dot. */
const pathOf = (values, top) => values.map((value, x) => {
  if (value === null) return "";
  const point = `${x} ${(100 - value / top * 100).toFixed(1)}`;
  return values[x - 1] == null ? `M${point}h0` : `L${point}`;
}).join("");

function chart({ title, format, axis = format, floor, lines }, index) {
  const range = Number($("range").value);
  const start = end - range;
  const seconds = Array.from({ length: range + 1 }, (_, x) => start + x);
  const values = lines.map((line) => seconds.map(line.at));
  const top = roundUp(Math.max(floor, ...values.map(highest)));
  const shown = pointed === null ? end : start + Math.round(pointed * range);
  const rules = (style, places) => el(`path.${style}`,
    { d: places.filter((at) => at >= start && at <= end).map((at) => `M${at - start} 0v100`)
      .join("") });
  const isEmpty = values.flat().every((value) => value === null);
  const isOpen = $("charts").children[index]?.querySelector("details").open;
  return el("section.card.stack",
    el("div", el("h3", title), el("div.row.legend.small", lines.map((line) =>
      el(`span.dot.${line.style}`, `${line.name} `, el("b", format(line.at(shown))))))),
    el("div.plot", { role: "img", "aria-label": `${title}: chart; a table follows` },
      el("div.y", [top, top / 2].map((value) => el("span", axis(value))), el("span", 0)),
      el("svg", { viewBox: `0 0 ${range} 100`, preserveAspectRatio: "none" },
        el("path.rules", { d: `M0 0h${range}M0 50h${range}M0 100h${range}` }),
        rules("marks", [...elections.values()]),
        rules("pointer", pointed === null ? [] : [shown]),
        lines.map((line, at) => el(`path.line.${line.style}`, { d: pathOf(values[at], top) }))),
      el("div.x", el("span", clock(start * 1000)),
        pointed !== null && el("b", clock(shown * 1000)), el("span", clock(end * 1000))),
      isEmpty && el("p.dim", "No samples")),
    el("details.numbers", el("summary", "Table", el("span.unseen", ` of ${title}`)),
      isOpen && tableOf(title, format, lines, seconds)));
}

/** Each row has the highest values of its interval, so that a short peak is not missed. */
function tableOf(title, format, lines, seconds) {
  const step = (seconds.length - 1) / TABLE_ROWS;
  const ends = seconds.filter((second) => second % step === 0).reverse();
  return table(title, [`Peak of ${step} s`, ...lines.map((line) => line.name)], ends.map((last) => [
    clock(last * 1000),
    ...lines.map((line) => {
      const values = Array.from({ length: step }, (_, back) => line.at(last - back));
      return format(values.some((value) => value !== null) ? highest(values) : null);
    }),
  ]));
}

const draw = () => render($("charts"), charts().map(chart));

updates.addEventListener("cluster", ({ detail: cluster }) => {
  members = cluster.members;
  end = Math.floor(cluster.now_ms / 1000) - DELAY_S;
  for (const { id, samples: received } of members) {
    for (const [series, values] of Object.entries(received?.series ?? {})) {
      values.forEach((value, index) => {
        const second = received.start + index;
        const nodes = samples.get(second) ?? new Map();
        samples.set(second, nodes.set(id, { ...nodes.get(id), [series]: value }));
      });
    }
  }
  for (const { id, kind, at_ms } of cluster.events) {
    if (kind === "leader") elections.set(id, at_ms / 1000);
  }
  for (const second of samples.keys()) if (second < end - HISTORY_S) samples.delete(second);
  for (const [id, second] of elections) if (second < end - HISTORY_S) elections.delete(id);
  draw();
});

$("range").onchange = draw;
$("charts").addEventListener("toggle", draw, true);
$("charts").onpointermove = $("charts").onpointerleave = ({ target, clientX }) => {
  const box = target.closest("svg")?.getBoundingClientRect();
  const before = pointed;
  pointed = box ? Math.min(1, Math.max(0, (clientX - box.left) / box.width)) : null;
  if (pointed !== before) draw();
};
