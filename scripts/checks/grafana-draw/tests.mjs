// Tests that a dashboard with something that the page cannot draw is refused.

import assert from "node:assert/strict";
import { test } from "node:test";

import { faults, unfolded } from "./supported.mjs";

const graph = { type: "timeseries", title: "A", gridPos: { x: 0, y: 0, w: 8, h: 8 } };
const withPanel = (fields) => faults({ panels: [{ ...graph, ...fields }] });

test("an unknown panel type, option or value is a fault", () => {
    assert.deepEqual(withPanel({}), []);
    assert.deepEqual(withPanel({ type: "gauge" }), ["A: cannot draw a panel of type gauge"]);
    assert.deepEqual(withPanel({ repeat: "job" }), ['A.repeat: cannot draw "job"']);
    assert.deepEqual(withPanel({ transformations: [] }), ["A.transformations: cannot draw []"]);
    assert.deepEqual(withPanel({ options: { legend: { calcs: ["max"] } } }), [
        'A.options.legend.calcs.0: cannot draw "max"',
    ]);
});

test("a fixed data source and import inputs are faults", () => {
    assert.equal(withPanel({ datasource: { uid: "P1809F7CD0C75ACF3" } }).length, 1);
    assert.equal(faults({ __inputs: [], panels: [] }).length, 1);
});

test("states that are coloured by thresholds are a fault", () => {
    const fieldConfig = { defaults: { color: { mode: "thresholds" } } };
    assert.equal(withPanel({ type: "state-timeline", fieldConfig }).length, 1);
});

test("panels may touch but not overlap", () => {
    const at = (x) => ({ ...graph, title: "B", gridPos: { ...graph.gridPos, x } });
    assert.deepEqual(faults({ panels: [graph, at(8)] }), []);
    assert.deepEqual(faults({ panels: [graph, at(7)] }), ["B: overlaps A"]);
    assert.deepEqual(faults({ panels: [at(17)] }), ["B: leaves the grid"]);
});

test("the panels of folded rows are drawn below their headings", () => {
    const row = (y) => ({
        type: "row",
        collapsed: true,
        gridPos: { x: 0, y, w: 24, h: 1 },
        panels: [{ ...graph, gridPos: { ...graph.gridPos, y: y + 1 } }],
    });
    const dashboard = unfolded({ panels: [row(0), row(1)] });
    const tops = dashboard.panels.map(({ gridPos }) => gridPos.y);
    assert.deepEqual(tops, [0, 1, 9, 10]);
    assert.deepEqual(faults(dashboard), []);
});
