// Applies a panel's units, colours, mappings and overrides to its data, with Grafana's code.

import { FieldConfigOptionsRegistry, FieldType, applyFieldOverrides } from "@grafana/data";

const STANDARD = ["unit", "min", "max", "decimals", "noValue", "color", "thresholds", "mappings"];

/** Returns the frames with a configuration and a display function on each field. */
export function configure(frames, fieldConfig, theme) {
    const { defaults } = fieldConfig;
    // JSON has no -Infinity: Grafana stores the lowest threshold as null.
    const steps = defaults.thresholds.steps.map((step) => ({
        ...step,
        value: step.value ?? -Infinity,
    }));
    const thresholds = { ...defaults.thresholds, steps };
    return applyFieldOverrides({
        data: frames,
        fieldConfig: { ...fieldConfig, defaults: { ...defaults, thresholds } },
        fieldConfigRegistry: registry([...Object.keys(defaults.custom ?? {}), "hideFrom"]),
        replaceVariables: (text) => text,
        theme,
    });
}

/** Grafana copies only registered options, and its server registers them. */
function registry(custom) {
    const option = (id, path, isCustom) => ({
        id,
        name: id,
        path,
        isCustom,
        process: (value) => value,
        shouldApply: (field) => field.type === FieldType.number,
    });
    return new FieldConfigOptionsRegistry(() => [
        ...STANDARD.map((path) => option(path, path, false)),
        ...custom.map((path) => option(`custom.${path}`, path, true)),
    ]);
}
