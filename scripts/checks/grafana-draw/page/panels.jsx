// The contents of a panel, by type. Grafana does not publish its panels, only their parts.

import {
    applyNullInsertThreshold,
    getDisplayValueAlignmentFactors,
    getFieldDisplayValues,
} from "@grafana/data";
import { BigValue, TimeSeries, VizRepeater, useTheme2 } from "@grafana/ui";
import { useLayoutEffect, useMemo } from "react";

import { StateTimeline } from "./timeline.jsx";

export const PANELS = { timeseries: Graph, stat: Stat, "state-timeline": StateTimeline };

function Graph({ panel, frames, range, marks, width, height }) {
    const { options } = panel;
    // A missing step is a gap in the line. The component does this only for the first series.
    const ends = { refFieldPseudoMin: +range.from, refFieldPseudoMax: +range.to };
    const withGaps = useMemo(
        () => frames.map((frame) => applyNullInsertThreshold({ frame, ...ends })),
        [frames],
    );
    return (
        <TimeSeries
            {...{ width, height, options }}
            frames={withGaps}
            structureRev={1}
            timeRange={range}
            timeZone="browser"
            legend={options.legend}
        >
            {(builder) => <Marks builder={builder} marks={marks} />}
        </TimeSeries>
    );
}

/** Annotations: a dashed line at each end, and a tint between them. */
function Marks({ builder, marks }) {
    const theme = useTheme2();
    useLayoutEffect(() => {
        builder.addHook("draw", (plot) => {
            const { ctx, bbox } = plot;
            ctx.save();
            ctx.lineWidth = 2;
            ctx.setLineDash([5, 5]);
            for (const { from, to, color } of marks) {
                const [left, right] = [from, to].map((time) => plot.valToPos(time, "x", true));
                ctx.strokeStyle = ctx.fillStyle = theme.visualization.getColorByName(color);
                ctx.globalAlpha = 0.1;
                ctx.fillRect(left, bbox.top, right - left, bbox.height);
                ctx.globalAlpha = 1;
                for (const x of [left, right])
                    ctx.stroke(new Path2D(`M${x} ${bbox.top}v${bbox.height}`));
            }
            ctx.restore();
        });
    }, [builder]);
    return null;
}

function Stat({ panel, frames, range, width, height }) {
    const theme = useTheme2();
    const { reduceOptions, orientation, wideLayout, ...look } = panel.options;
    const values = getFieldDisplayValues({
        data: frames,
        fieldConfig: panel.fieldConfig,
        reduceOptions,
        replaceVariables: (text) => text,
        sparkline: look.graphMode !== "none",
        theme,
    });
    const renderValue = ({ value, ...place }) => (
        <BigValue
            {...look}
            {...place}
            theme={theme}
            value={value.display}
            sparkline={value.sparkline && { ...value.sparkline, timeRange: range }}
            disableWideLayout={!wideLayout}
        />
    );
    return (
        <VizRepeater
            {...{ width, height, orientation, renderValue }}
            getValues={() => values}
            getAlignmentFactors={getDisplayValueAlignmentFactors}
            source={frames}
            renderCounter={0}
            itemSpacing={3}
            autoGrid
        />
    );
}
