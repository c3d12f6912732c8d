// The parts of Grafana's dashboard format that the page can draw.
//
// Anything else is a fault, because a picture that ignores an option would not show what Grafana
// shows. That includes `__inputs`, repeated rows, transformations and panel links.
// Without `__inputs`, Grafana's import asks only for a name, a folder and a uid, and stores the
// rest unchanged.

const text = (value) => typeof value === "string";
const number = (value) => typeof value === "number";
const flag = (value) => typeof value === "boolean";
const oneOf =
    (...allowed) =>
    (value) =>
        allowed.includes(value);
const matches = (pattern) => (value) => text(value) && pattern.test(value);

const color = oneOf("text", "green", "blue", "orange", "purple", "red", "yellow");
const word = { text, color };
const datasource = { type: "prometheus", uid: "${datasource}" };
const gridPos = { h: number, w: number, x: number, y: number };
const legend = { displayMode: "list", placement: "bottom", showLegend: flag, calcs: [] };
const tooltip = { mode: text, sort: text };

const override = {
    matcher: { id: "byValue", options: { reducer: text, op: text, value: number } },
    properties: [{ id: "custom.hideFrom", value: { legend: flag, tooltip: flag, viz: false } }],
};

const target = {
    refId: text,
    datasource,
    editorMode: text,
    expr: text,
    legendFormat: text,
    range: flag,
    instant: flag,
};

function panel(options, fields, overrides = []) {
    const defaults = {
        unit: text,
        min: number,
        max: number,
        decimals: number,
        noValue: text,
        thresholds: {
            mode: "absolute",
            steps: [{ color, value: (at) => at === null || number(at) }],
        },
        mappings: [{ type: "value", options: { "*": word } }],
        ...fields,
    };
    const common = { id: number, type: text, title: text, description: text, datasource, gridPos };
    return { ...common, targets: [target], options, fieldConfig: { defaults, overrides } };
}

const lines = {
    drawStyle: "line",
    lineWidth: number,
    fillOpacity: number,
    showPoints: oneOf("never", "auto", "always"),
    spanNulls: false,
    axisSoftMax: number,
    stacking: { mode: oneOf("none", "normal"), group: text },
    thresholdsStyle: { mode: oneOf("off", "dashed") },
};

const stat = {
    colorMode: oneOf("value", "background"),
    graphMode: oneOf("none", "area"),
    justifyMode: oneOf("auto", "center"),
    orientation: oneOf("auto", "horizontal", "vertical"),
    percentChangeColorMode: text,
    reduceOptions: { calcs: [text], fields: "", values: false },
    showPercentChange: false,
    textMode: oneOf("auto", "name", "value_and_name"),
    wideLayout: flag,
};

const states = { showValue: "auto", rowHeight: number, mergeValues: true, alignValue: "left" };

const PANELS = {
    row: { id: number, type: text, title: text, collapsed: false, gridPos, panels: [] },
    stat: panel(stat, { color: { mode: "thresholds" } }),
    timeseries: panel({ legend, tooltip }, { color: { mode: "palette-classic" }, custom: lines }, [
        override,
    ]),
    // With the colour mode `thresholds`, Grafana shows threshold ranges and ignores the mappings.
    "state-timeline": panel(
        { ...states, legend, tooltip },
        {
            color: { mode: "fixed", fixedColor: color },
            custom: { lineWidth: 0, fillOpacity: number },
        },
    ),
};

const variable = {
    type: oneOf("datasource", "query"),
    name: text,
    label: text,
    datasource,
    query: matches(/^(prometheus|label_values\(.+, \w+\))$/),
    definition: text,
    refresh: number,
    sort: 1,
    multi: flag,
    includeAll: flag,
    current: { text: "All", value: "$__all" },
};

const annotation = {
    name: text,
    datasource,
    enable: true,
    hide: false,
    iconColor: color,
    expr: text,
    step: text,
    titleFormat: text,
};

const link = {
    title: text,
    type: "dashboards",
    icon: text,
    tooltip: text,
    tags: [text],
    asDropdown: false,
    targetBlank: flag,
    includeVars: flag,
    keepTime: flag,
};

const DASHBOARD = {
    uid: matches(/^[\w-]{1,40}$/),
    title: text,
    description: text,
    tags: [text],
    schemaVersion: number,
    editable: flag,
    graphTooltip: number,
    refresh: text,
    time: { from: text, to: text },
    timezone: text,
    links: [link],
    annotations: { list: [annotation] },
    templating: { list: [variable] },
    panels: Array.isArray,
};

/** The dashboard after a click on each folded row: the rows below it move down. */
export function unfolded(dashboard) {
    let shift = 0;
    const moved = (panel) => ({
        ...panel,
        gridPos: { ...panel.gridPos, y: panel.gridPos.y + shift },
    });
    const panels = dashboard.panels.flatMap((panel) => {
        if (!panel.collapsed) return [moved(panel)];
        const opened = [{ ...panel, collapsed: false, panels: [] }, ...panel.panels].map(moved);
        const [top, ...bottoms] = opened.map(({ gridPos }) => gridPos.y + gridPos.h);
        shift += Math.max(top, ...bottoms) - top;
        return opened;
    });
    return { ...dashboard, panels };
}

/** Lists what the page cannot draw, and panels that overlap or leave the grid. */
export function faults(dashboard) {
    const found = differences(DASHBOARD, dashboard, "dashboard");
    dashboard.panels.forEach((panel, index) => {
        const { title, type, gridPos } = panel;
        if (Object.hasOwn(PANELS, type)) found.push(...differences(PANELS[type], panel, title));
        else found.push(`${title}: cannot draw a panel of type ${type}`);
        if (gridPos.x + gridPos.w > 24) found.push(`${title}: leaves the grid`);
        const below = dashboard.panels
            .slice(0, index)
            .find((other) => overlap(gridPos, other.gridPos));
        if (below) found.push(`${title}: overlaps ${below.title}`);
    });
    return found;
}

/** A shape is a test, a list of one shape, an object of shapes (`*`: any key), or a constant. */
function differences(shape, value, path) {
    const fault = [`${path}: cannot draw ${JSON.stringify(value)}`];
    if (typeof shape === "function") return shape(value) ? [] : fault;
    if (typeof shape !== "object") return shape === value ? [] : fault;
    if (typeof value !== "object" || value === null) return fault;
    if (Array.isArray(shape) !== Array.isArray(value)) return fault;
    return Object.entries(value).flatMap(([key, part]) => {
        const inner = Array.isArray(shape) ? shape[0] : (shape[key] ?? shape["*"]);
        return differences(inner, part, `${path}.${key}`);
    });
}

function overlap(a, b) {
    return a.x < b.x + b.w && b.x < a.x + a.w && a.y < b.y + b.h && b.y < a.y + a.h;
}
