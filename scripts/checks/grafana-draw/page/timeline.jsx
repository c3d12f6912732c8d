// A state timeline. Axes, legend, words and colours come from Grafana's components. The bars are
// drawn here, because that part is not published.

import { colorManipulator, getFieldDisplayName } from "@grafana/data";
import { UPlotChart, UPlotConfigBuilder, VizLayout, VizLegend, useTheme2 } from "@grafana/ui";
import { useMemo } from "react";

export function StateTimeline({ panel, frames, range, width, height }) {
    const theme = useTheme2();
    const rows = useMemo(() => frames.map((frame) => row(frame, frames)), [frames]);
    const config = useMemo(() => configure(panel, rows, range, theme), [rows]);
    const data = useMemo(
        () => [
            [+range.from, +range.to],
            [0, 0],
        ],
        [range],
    );
    const colors = new Map(rows.flatMap(({ bars }) => bars.map((bar) => [bar.text, bar.color])));
    const items = [...colors].map(([label, color]) => ({ label, color, yAxis: 1 }));
    const { showLegend, placement, displayMode } = panel.options.legend;
    const legend = showLegend && (
        <VizLayout.Legend placement={placement}>
            <VizLegend {...{ items, placement, displayMode }} readonly />
        </VizLayout.Legend>
    );
    return (
        <VizLayout width={width} height={height} legend={legend || null}>
            {(width, height) => <UPlotChart {...{ config, data, width, height }} />}
        </VizLayout>
    );
}

/** Merges equal values of neighbouring steps into bars. */
function row(frame, frames) {
    const [time, field] = frame.fields;
    const bars = [];
    field.values.forEach((value, index) => {
        if (value === null) return;
        const [from, last] = [time.values[index], bars.at(-1)];
        const to = from + time.config.interval;
        if (last?.value === value && last.to === from) last.to = to;
        else bars.push({ ...field.display(value), value, from, to });
    });
    return { name: getFieldDisplayName(field, frame, frames), bars };
}

function configure(panel, rows, range, theme) {
    const builder = new UPlotConfigBuilder("browser");
    const x = { scaleKey: "x", isTime: true };
    const y = { scaleKey: "y", isTime: false };
    builder.addScale({ ...x, orientation: 0, direction: 1, range: () => [+range.from, +range.to] });
    builder.addScale({ ...y, orientation: 1, direction: -1, range: () => [0, rows.length] });
    builder.addAxis({ ...x, theme, placement: "bottom", timeZone: "browser" });
    builder.addAxis({
        ...y,
        theme,
        placement: "left",
        splits: () => rows.map((_, index) => index + 0.5),
        values: () => rows.map(({ name }) => name),
        grid: { show: false },
        ticks: { show: false },
        gap: 16,
    });
    builder.addSeries({ scaleKey: "y", theme, pathBuilder: () => null, showPoints: "never" });
    builder.addHook("draw", (plot) => {
        plot.ctx.save();
        rows.forEach(({ bars }, index) => drawBars(plot, panel, bars, index, theme));
        plot.ctx.restore();
    });
    return builder;
}

function drawBars(plot, panel, bars, index, theme) {
    const { ctx, bbox } = plot;
    const middle = plot.valToPos(index + 0.5, "y", true);
    const height = 2 * (middle - plot.valToPos(index, "y", true)) * panel.options.rowHeight;
    const opacity = panel.fieldConfig.defaults.custom.fillOpacity / 100;
    ctx.font = `500 12px ${theme.typography.fontFamily}`;
    ctx.textAlign = "left";
    ctx.textBaseline = "middle";
    for (const { from, to, text, color } of bars) {
        const left = Math.max(plot.valToPos(from, "x", true), bbox.left);
        const width = Math.min(plot.valToPos(to, "x", true), bbox.left + bbox.width) - left;
        const fill = colorManipulator.alpha(color, opacity);
        ctx.fillStyle = fill;
        ctx.fillRect(left, middle - height / 2, width, height);
        ctx.fillStyle = theme.colors.getContrastText(fill, 3);
        if (ctx.measureText(text).width + 8 < width) ctx.fillText(text, left + 4, middle);
    }
}
