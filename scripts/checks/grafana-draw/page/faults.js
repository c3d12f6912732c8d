// Finds what a reader would miss in a drawn panel.

import { getValueFormats } from "@grafana/data";

const UNITS = new Set(
    getValueFormats().flatMap(({ submenu }) => submenu.map(({ value }) => value)),
);

/** Lists the faults of a panel with these data frames, which is drawn in `element`. */
export function panelFaults(panel, frames, element) {
    const faults = [];
    const { unit, noValue = "" } = panel.fieldConfig.defaults;
    if (!UNITS.has(unit)) faults.push(`Grafana has no unit ${unit}`);

    const filled = frames.filter(({ fields }) => fields[1].values.some((value) => value !== null));
    const saysWhy = /\p{L}/u.test(noValue);
    for (const { refId, expr } of saysWhy ? [] : panel.targets) {
        if (!filled.some((frame) => frame.refId === refId)) faults.push(`no data for ${expr}`);
    }

    const names = frames.map(({ fields }) => fields[1].config.displayNameFromDS);
    const twice = names.find((name, index) => names.indexOf(name) !== index);
    if (twice !== undefined) faults.push(`two series are called "${twice}"`);

    const title = element.querySelector("h2");
    if (title.scrollWidth > title.clientWidth) faults.push("the title is cut off");
    const { bottom } = element.getBoundingClientRect();
    const entries = [...element.querySelectorAll("li")];
    const hidden = entries.filter((entry) => entry.getBoundingClientRect().bottom > bottom);
    if (hidden.length > 0)
        faults.push(`the legend hides ${hidden.length} of ${entries.length} series`);
    return faults.map((fault) => `${panel.title}: ${fault}`);
}
