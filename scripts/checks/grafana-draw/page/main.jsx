// The page. `draw.mjs` calls the functions that it puts on `window`.

import "uplot/dist/uPlot.min.css";

import { ThemeContext, createTheme, dateTime } from "@grafana/data";
import { GlobalStyles } from "@grafana/ui";
import { flushSync } from "react-dom";
import { createRoot } from "react-dom/client";

import { Dashboard, place } from "./dashboard.jsx";
import { Datasource } from "./datasource.js";
import { panelFaults } from "./faults.js";
import { configure } from "./fields.js";

const theme = createTheme({ colors: { mode: "dark" } });

/** The data frames of each panel that is not a row. */
const frames = new Map();
const faults = [];

const element = (panel) => document.querySelector(`[data-panel="${panel.id}"]`);

const root = createRoot(document.getElementById("dashboard"));

function render(contents) {
    const page = (
        <ThemeContext.Provider value={theme}>
            <GlobalStyles />
            {contents}
        </ThemeContext.Provider>
    );
    flushSync(() => root.render(page));
}

/** Runs the queries of a dashboard and starts to draw it. */
window.show = async ({ dashboard, dashboards, from, to, scrape }) => {
    const ends = { from: dateTime(from), to: dateTime(to) };
    const range = { ...ends, raw: ends };
    const source = new Datasource(range, scrape);
    await source.select(dashboard.templating.list);
    for (const panel of dashboard.panels.filter(({ type }) => type !== "row")) {
        const { width } = place(panel.gridPos);
        const results = await Promise.all(
            panel.targets.map((target) => source.frames(target, width)),
        );
        frames.set(panel, configure(results.flat(), panel.fieldConfig, theme));
    }
    const marks = (
        await Promise.all(dashboard.annotations.list.map((a) => source.marks(a)))
    ).flat();
    if (marks.length === 0) faults.push("no annotation marks the election");
    const isLinked = ({ uid, tags }) =>
        uid !== dashboard.uid &&
        dashboard.links.some((link) => link.tags.every((t) => tags.includes(t)));
    const linked = dashboards.filter(isLinked);
    if (linked.length < dashboards.length - 1)
        faults.push("a link to another dashboard is missing");

    // Axes and numbers are measured once, so the font must be there first.
    render(null);
    await Promise.all([400, 500].map((weight) => document.fonts.load(`${weight} 12px Inter`)));
    render(
        <Dashboard {...{ dashboard, linked, frames, range, marks }} variables={source.variables} />,
    );
};

/** Plots appear after their legends are measured. */
window.isDrawn = () =>
    [...frames].every(
        ([panel, { length }]) =>
            panel.type === "stat" || length === 0 || element(panel).querySelector("canvas"),
    );

window.faults = () => [
    ...faults,
    ...[...frames].flatMap(([panel, data]) => panelFaults(panel, data, element(panel))),
];

/** The height of the page up to the last panel that ends within `limit` pixels. */
window.lastEdge = (limit) => {
    const edges = [...frames.keys()].map(
        (panel) => element(panel).getBoundingClientRect().bottom + 8,
    );
    return Math.max(...edges.filter((edge) => edge <= limit));
};
