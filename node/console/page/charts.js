// The charts of the overview: draws the samples as SVG and as tables.

/** @import { Format } from "./format.js" */
import { $, el, render, table } from "./dom.js";
import { clock, count, micros, size } from "./format.js";
import { state, watch } from "./state.js";

/** @typedef {{ name: string, style: string, at(second: number): number | null }} Line */
/**
 * `floor` is the lowest top of the axis, so that noise does not fill an idle chart.
 * @typedef {{ title: string, format: Format, axis?: Format, floor: number, lines: Line[] }} Chart
 */

// The samples of the last seconds may not have arrived from all nodes yet.
const DELAY_S = 2;
const TABLE_ROWS = 30;
const COLOURS = 9;

/** @type {number | null} The pointer's place on the time axis, from 0 to 1. */
let pointed = null;

/** @param {number[]} values */
const sum = (values) => values.reduce((total, value) => total + value);
/** @param {number[]} values */
const highest = (values) => Math.max(...values);
/** @param {(number | null | undefined)[]} values */
const known = (values) => values.filter((value) => value != null);

const compact = new Intl.NumberFormat("en", { notation: "compact" });
/** @type {Format} */
const short = (value) => compact.format(value ?? 0);
/** @type {Format} */
const percent = (ms) => ms == null ? "–" : `${count(ms < 100 ? ms / 10 : Math.round(ms / 10))} %`;
/** @type {Format} */
const mebibytes = (value) => size(value == null ? null : value * 2 ** 20);

/**
 * A line that combines a series of all nodes.
 * @type {(name: string, style: string, series: string, combine: typeof sum) => Line}
 */
const combined = (name, style, series, combine) => ({
  name,
  style,
  at(second) {
    const values = known([...state.samples.get(second)?.values() ?? []].map((own) => own[series]));
    return values.length ? combine(values) : null;
  },
});

/** @type {(series: string) => Line[]} */
const perNode = (series) => (state.cluster?.members ?? []).map(({ id, name }) => ({
  name,
  style: `s${(id - 1) % COLOURS}`,
  at: (second) => state.samples.get(second)?.get(id)?.[series] ?? null,
}));

/** @param {string} kind */
const latency = (kind) => [
  combined("p50", "s0", `${kind}_p50_us`, highest),
  combined("p99", "s1", `${kind}_p99_us`, highest),
];

/** @returns {Chart[]} */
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

/**
 * The next round number from `value` up whose half is round too.
 * @param {number} value
 */
function roundUp(value) {
  const power = 10 ** Math.floor(Math.log10(value));
  return ([1, 2, 3, 4, 6, 8].find((step) => step * power >= value) ?? 10) * power;
}

/**
 * Path data in a box of one unit a second by 100. A gap ends the line; a lone value is a dot.
 * @type {(values: (number | null)[], top: number) => string}
 */
const pathOf = (values, top) => values.map((value, x) => {
  if (value === null) return "";
  const point = `${x} ${(100 - value / top * 100).toFixed(1)}`;
  return values[x - 1] == null ? `M${point}h0` : `L${point}`;
}).join("");

/** @type {(chart: Chart, index: number) => Element} */
function chartCard(chart, index) {
  const { title, format, axis = format, floor, lines } = chart;
  const range = Number($("range").value);
  const end = Math.floor((state.cluster?.now_ms ?? 0) / 1000) - DELAY_S;
  const start = end - range;
  const seconds = Array.from({ length: range + 1 }, (_, x) => start + x);
  const values = lines.map((line) => seconds.map(line.at));
  const top = roundUp(Math.max(floor, ...known(values.flat())));
  const shown = pointed === null ? end : start + Math.round(pointed * range);
  const elections = state.events.filter(({ kind }) => kind === "leader");
  /** @type {(style: string, places: number[]) => Element} */
  const rules = (style, places) => el(`path.${style}`, {
    d: places.filter((at) => at >= start && at <= end).map((at) => `M${at - start} 0v100`).join(""),
  });
  const isOpen = $("charts").children[index]?.querySelector("details")?.open;
  return el("section.card.stack",
    el("div", el("h3", title), el("div.row.legend.small", lines.map((line) =>
      el(`span.dot.${line.style}`, `${line.name} `, el("b", format(line.at(shown))))))),
    el("div.plot", { role: "img", "aria-label": `${title}: chart; a table follows` },
      el("div.y", [top, top / 2].map((value) => el("span", axis(value))), el("span", 0)),
      el("svg", { viewBox: `0 0 ${range} 100`, preserveAspectRatio: "none" },
        el("path.rules", { d: `M0 0h${range}M0 50h${range}M0 100h${range}` }),
        rules("marks", elections.map(({ at_ms }) => at_ms / 1000)),
        rules("pointer", pointed === null ? [] : [shown]),
        lines.map((line, at) => el(`path.line.${line.style}`, { d: pathOf(values[at], top) }))),
      el("div.x", el("span", clock(start * 1000)),
        pointed !== null && el("b", clock(shown * 1000)), el("span", clock(end * 1000))),
      !known(values.flat()).length && el("p.dim", "No samples")),
    el("details.numbers", el("summary", "Table", el("span.unseen", ` of ${title}`)),
      isOpen && tableOf(chart, seconds)));
}

/**
 * Each second of the chart is in one row, which has the highest values of its interval. The
 * intervals end at round times, so that only the newest row changes.
 * @type {(chart: Chart, seconds: number[]) => Element}
 */
function tableOf({ title, format, lines }, seconds) {
  const step = (seconds.length - 1) / TABLE_ROWS;
  const intervals = Map.groupBy(seconds.toReversed(), (second) => Math.ceil(second / step));
  const rows = [...intervals.values()].map((interval) => [
    clock(interval[0] * 1000),
    ...lines.map((line) => known(interval.map(line.at)))
      .map((values) => format(values.length ? highest(values) : null)),
  ]);
  return table(title, [`Peak of ${step} s`, ...lines.map((line) => line.name)], rows);
}

function draw() {
  if (state.view === "overview") render($("charts"), state.cluster && charts().map(chartCard));
}

$("range").onchange = draw;
$("charts").addEventListener("toggle", draw, true);
$("charts").onpointermove = $("charts").onpointerleave = ({ target, clientX }) => {
  const box = target instanceof Element && target.closest("svg")?.getBoundingClientRect();
  const before = pointed;
  pointed = box ? Math.min(1, Math.max(0, (clientX - box.left) / box.width)) : null;
  if (pointed !== before) draw();
};
watch(["cluster", "view"], draw);
