// Lays out a dashboard: its title, variables and links, and the panels on Grafana's grid.

import { Button, Icon, InlineLabel, InlineSwitch, PanelChrome, Select } from "@grafana/ui";
import { Stack, Text } from "@grafana/ui";

import { PANELS } from "./panels.jsx";

/** Grafana's grid, in pixels. */
const GRID = { columns: 24, cell: 30, gap: 8, margin: 16 };

/** The rectangle of a panel, in pixels. */
export function place({ x, y, w, h }) {
    const column = (window.innerWidth - 2 * GRID.margin + GRID.gap) / GRID.columns;
    const line = GRID.cell + GRID.gap;
    const [width, height] = [Math.round(w * column) - GRID.gap, h * line - GRID.gap];
    return { left: Math.round(x * column), top: y * line, width, height };
}

export function Dashboard({ dashboard, linked, variables, frames, range, marks }) {
    const boxes = dashboard.panels.map((panel) => place(panel.gridPos));
    const height = Math.max(...boxes.map((box) => box.top + box.height));
    return (
        <div style={{ padding: GRID.margin }}>
            <Controls {...{ dashboard, linked, variables, range }} />
            <div style={{ position: "relative", marginTop: GRID.gap, height }}>
                {dashboard.panels.map((panel, index) => (
                    <div
                        key={panel.id}
                        data-panel={panel.id}
                        style={{ position: "absolute", ...boxes[index] }}
                    >
                        <Panel
                            {...{ panel, range, marks }}
                            box={boxes[index]}
                            frames={frames.get(panel)}
                        />
                    </div>
                ))}
            </div>
        </div>
    );
}

function Controls({ dashboard, linked, variables, range }) {
    return (
        <Stack alignItems="center" gap={2}>
            <Text variant="h4">{dashboard.title}</Text>
            {Object.values(variables).map(({ label, text }) => (
                <Stack key={label} gap={0}>
                    <InlineLabel width="auto">{label}</InlineLabel>
                    <Select width="auto" value={{ label: text, value: text }} onChange={() => {}} />
                </Stack>
            ))}
            {dashboard.annotations.list.map(({ name }) => (
                <InlineSwitch key={name} label={name} showLabel value onChange={() => {}} />
            ))}
            <div style={{ flex: 1 }} />
            {linked.map(({ uid, title }) => (
                <Button key={uid} variant="secondary" fill="outline" icon="apps">
                    {title}
                </Button>
            ))}
            <Button variant="secondary" icon="clock-nine">
                {`${range.from.format("HH:mm:ss")} to ${range.to.format("HH:mm:ss")}`}
            </Button>
        </Stack>
    );
}

function Panel({ panel, box, frames, range, marks }) {
    if (panel.type === "row") {
        return (
            <Stack alignItems="center" height="100%">
                <Icon name="angle-down" />
                <Text variant="h5">{panel.title}</Text>
            </Stack>
        );
    }
    const Contents = PANELS[panel.type];
    const isEmpty = frames.length === 0 && panel.type !== "stat";
    const { title, description } = panel;
    const padding = panel.type === "stat" ? "none" : "md";
    return (
        <PanelChrome {...{ title, description, padding }} width={box.width} height={box.height}>
            {(width, height) =>
                isEmpty ? (
                    <div style={{ display: "grid", placeItems: "center", width, height }}>
                        <Text color="secondary">
                            {panel.fieldConfig.defaults.noValue ?? "No data"}
                        </Text>
                    </div>
                ) : (
                    <Contents {...{ panel, frames, range, marks, width, height }} />
                )
            }
        </PanelChrome>
    );
}
