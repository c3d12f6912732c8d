// Does the work of Grafana's Prometheus data source: variables, steps, queries and annotations.

import { FieldType, createDataFrame, escapeRegex, rangeUtil } from "@grafana/data";

/** Grafana's minimum step of an annotation query that names none. */
const ANNOTATION_STEP_DEFAULT = "60s";

/** Grafana's number of points for a query that no panel's width limits. */
const ANNOTATION_POINTS = 100;

export class Datasource {
    /** The variables as a new import selects them, each with `label`, `text` and `value`. */
    variables = {};

    /** `range` is Grafana's time range, and `scrape` the scrape interval of the data source. */
    constructor(range, scrape) {
        this.range = range;
        this.scrape = scrape;
    }

    /** Selects the first value of each variable, or all values if that is its default. */
    async select(definitions) {
        for (const { type, name, label, query, current } of definitions) {
            if (type === "datasource") {
                this.variables[name] = { label, text: "Prometheus", value: "prometheus" };
                continue;
            }
            const [, selector, key] = this.#fill(query).match(/^label_values\((.+), (\w+)\)$/);
            const parameters = { "match[]": selector, start: this.#from, end: this.#to };
            const values = (await ask(`label/${key}/values`, parameters)).sort();
            if (values.length === 0) throw new Error(`the variable ${name} has no values`);
            const all = `(${values.map(escapeRegex).join("|").replaceAll("\\", "\\\\")})`;
            const [text, value] = current ? [current.text, all] : [values[0], values[0]];
            this.variables[name] = { label, text, value };
        }
    }

    /** One data frame for each series of a panel's query. */
    async frames({ refId, expr, legendFormat, instant }, pixels) {
        const { step, series } = await this.#query(expr, pixels, this.scrape, instant);
        return series.map(({ metric, points }) => {
            const name = legendFormat.replace(/{{\s*(\w+)\s*}}/g, (_, key) => metric[key] ?? key);
            const time = {
                name: "Time",
                type: FieldType.time,
                config: { interval: step * 1000 },
                values: points.map(([seconds]) => seconds * 1000),
            };
            const value = {
                name: "Value",
                type: FieldType.number,
                labels: metric,
                config: { displayNameFromDS: name },
                values: points.map(([, text]) =>
                    Number.isFinite(Number(text)) ? Number(text) : null,
                ),
            };
            return createDataFrame({ refId, fields: [time, value] });
        });
    }

    /** The marks of an annotation. Positive values at neighbouring steps form one region. */
    async marks({ expr, iconColor, step: stepMin = ANNOTATION_STEP_DEFAULT }) {
        const { step, series } = await this.#query(expr, ANNOTATION_POINTS, stepMin, false);
        return series.flatMap(({ points }) => {
            const marks = [];
            for (const [seconds] of points.filter(([, value]) => Number(value) > 0)) {
                const [time, last] = [seconds * 1000, marks.at(-1)];
                if (last && time - last.to <= step * 1000) last.to = time;
                else marks.push({ from: time, to: time, color: iconColor });
            }
            return marks;
        });
    }

    get #from() {
        return this.range.from.unix();
    }

    get #to() {
        return this.range.to.unix();
    }

    async #query(expr, pointsMax, stepMin, instant) {
        const step = rangeUtil.calculateInterval(this.range, pointsMax, stepMin).intervalMs / 1000;
        const scrape = rangeUtil.intervalToSeconds(stepMin);
        const query = this.#fill(expr, {
            __interval: `${step}s`,
            __rate_interval: `${Math.max(step + scrape, 4 * scrape)}s`,
            __range: `${this.#to - this.#from}s`,
        });
        const [start, end] = [this.#from, this.#to].map((time) => time - (time % step));
        const { result } = instant
            ? await ask("query", { query, time: this.#to })
            : await ask("query_range", { query, start, end, step });
        const series = result.map(({ metric, value, values }) => ({
            metric,
            points: values ?? [value],
        }));
        return { step, series };
    }

    #fill(text, builtIn = {}) {
        return text.replace(/\$([a-z_]+)/g, (_, name) => {
            const value = builtIn[name] ?? this.variables[name]?.value;
            if (value === undefined) throw new Error(`unknown variable $${name} in ${text}`);
            return value;
        });
    }
}

async function ask(path, parameters) {
    const reply = await fetch(`/api/v1/${path}?${new URLSearchParams(parameters)}`);
    const { status, data, error } = await reply.json();
    if (status !== "success") throw new Error(`${JSON.stringify(parameters)}: ${error}`);
    return data;
}
