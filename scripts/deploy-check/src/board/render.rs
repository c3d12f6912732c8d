//! Renders a dashboard definition as Grafana JSON.

use serde_json::{Map, Value, json};

use super::{Board, COLUMNS, Kind, Panel, Query, Row};

/// The version of the dashboard format, that of Grafana 11.
const SCHEMA_VERSION: u32 = 39;

/// Annotation query that has a value at the one step in which the term rose.
pub(super) const ELECTIONS: &str = "max by (group) (kelp_raft_term{job=\"$job\"}) \
    > max by (group) (kelp_raft_term{job=\"$job\"} offset $__interval)";

/// The minimum step of that query. With Grafana's default, a mark is up to a minute late.
const ELECTIONS_STEP: &str = "5s";

/// Units that count things. Grafana gives an axis of only zeros the range 0 to 100.
const COUNT_UNITS: [&str; 5] = ["none", "short", "ops", "opm", "reqps"];

/// Grid units of a row's heading.
const HEADING_HEIGHT: u32 = 1;

impl Board {
    /// The dashboard as Grafana stores it.
    pub(crate) fn render(&self) -> Value {
        json!({
            "uid": self.uid,
            "title": self.title,
            "description": self.description,
            "tags": ["kelp"],
            "schemaVersion": SCHEMA_VERSION,
            "editable": true,
            "graphTooltip": 1,
            "refresh": "10s",
            "time": { "from": "now-30m", "to": "now" },
            "timezone": "browser",
            "links": [links()],
            "annotations": { "list": [elections()] },
            "templating": { "list": self.variables() },
            "panels": self.render_rows(),
        })
    }

    fn variables(&self) -> Vec<Value> {
        let mut variables = vec![
            json!({
                "type": "datasource",
                "name": "datasource",
                "label": "Data source",
                "query": "prometheus",
                "refresh": 1,
            }),
            variable("job", "Cluster", "label_values(kelp_node_build_info, job)"),
        ];
        if self.choose_nodes {
            let nodes = "label_values(up{job=\"$job\"}, instance)";
            let mut nodes = variable("instance", "Node", nodes);
            let fields = nodes.as_object_mut().expect("a variable is an object");
            fields.insert("multi".into(), true.into());
            fields.insert("includeAll".into(), true.into());
            let all = json!({ "text": "All", "value": "$__all" });
            fields.insert("current".into(), all);
            variables.push(nodes);
        }
        variables
    }

    /// Grafana keeps the panels of a folded row inside it, and sends no query for them.
    fn render_rows(&self) -> Vec<Value> {
        let mut rendered = Vec::new();
        let (mut id, mut y) = (1, 0);
        for (index, row) in self.rows.iter().enumerate() {
            let is_folded = index > 0;
            let (panels, bottom) = row.render(id + 1, y + HEADING_HEIGHT);
            let mut heading = json!({
                "id": id,
                "type": "row",
                "title": row.title,
                "collapsed": is_folded,
                "gridPos": { "h": HEADING_HEIGHT, "w": COLUMNS, "x": 0, "y": y },
                "panels": [],
            });
            id += 1 + panels.len();
            if is_folded {
                heading["panels"] = panels.into();
                rendered.push(heading);
                y += HEADING_HEIGHT;
            } else {
                rendered.push(heading);
                rendered.extend(panels);
                y = bottom;
            }
        }
        rendered
    }
}

impl Row {
    /// Places the panels from left to right. Also returns where they end.
    fn render(&self, first_id: usize, top: u32) -> (Vec<Value>, u32) {
        let mut panels = Vec::new();
        let (mut x, mut y, mut bottom) = (0, top, top);
        for (id, panel) in (first_id..).zip(&self.panels) {
            if x + panel.width > COLUMNS {
                (x, y) = (0, bottom);
            }
            let height = panel.height.unwrap_or(self.height);
            let place = json!({ "h": height, "w": panel.width, "x": x, "y": y });
            panels.push(panel.render(id, &place));
            x += panel.width;
            bottom = bottom.max(y + height);
        }
        (panels, bottom)
    }
}

impl Panel {
    fn render(&self, id: usize, place: &Value) -> Value {
        let (kind, options) = match self.kind {
            Kind::Graph => ("timeseries", graph_options()),
            Kind::Stat => ("stat", stat_options(self.named)),
            Kind::States => ("state-timeline", states_options()),
        };
        let queries = self.queries.iter().zip('A'..='Z');
        let targets = queries.map(|(query, letter)| query.render(letter, self.kind));
        let overrides: Vec<_> = self.hide_zeros.then(zeros_hidden).into_iter().collect();
        json!({
            "id": id,
            "type": kind,
            "title": self.title,
            "description": self.description.trim_end(),
            "datasource": datasource(),
            "gridPos": place,
            "fieldConfig": { "defaults": self.fields(), "overrides": overrides },
            "options": options,
            "targets": targets.collect::<Vec<_>>(),
        })
    }

    fn fields(&self) -> Value {
        let mut fields = Map::new();
        fields.insert("unit".into(), self.unit.as_str().into());
        let numbers = [("min", self.min), ("max", self.max)];
        for (name, number) in numbers {
            if let Some(number) = number {
                fields.insert(name.into(), number.into());
            }
        }
        let dash = (self.kind == Kind::Stat).then_some("–");
        if let Some(text) = self.empty.as_deref().or(dash) {
            fields.insert("noValue".into(), text.into());
        }
        if let Some(decimals) = self.decimals {
            fields.insert("decimals".into(), decimals.into());
        }
        let color = match self.kind {
            Kind::Graph => json!({ "mode": "palette-classic" }),
            Kind::Stat => json!({ "mode": "thresholds" }),
            // In the mode `thresholds`, a timeline shows their ranges and ignores the mappings.
            Kind::States => json!({ "mode": "fixed", "fixedColor": "text" }),
        };
        fields.insert("color".into(), color);
        // Green means "good", so a number without a threshold is not green.
        let is_judged = !self.thresholds.is_empty() || !self.words.is_empty();
        let base = if is_judged { "green" } else { "text" };
        // Every value below the first threshold, also a negative one, takes the base step.
        let base = self.base_color.as_deref().unwrap_or(base);
        let mut steps = vec![json!({ "color": base, "value": null })];
        let limits = self.thresholds.iter();
        steps.extend(limits.map(|step| json!({ "color": step.color, "value": step.from })));
        let thresholds = json!({ "mode": "absolute", "steps": steps });
        fields.insert("thresholds".into(), thresholds);
        let words = self.words.iter().map(|word| {
            let result = json!({ "text": word.text, "color": word.color });
            (word.value.to_string(), result)
        });
        let words: Map<String, Value> = words.collect();
        if !words.is_empty() {
            let mapping = json!([{ "type": "value", "options": words }]);
            fields.insert("mappings".into(), mapping);
        }
        match self.kind {
            Kind::Graph => fields.insert("custom".into(), self.lines()),
            Kind::States => fields.insert(
                "custom".into(),
                json!({ "lineWidth": 0, "fillOpacity": 70 }),
            ),
            Kind::Stat => None,
        };
        fields.into()
    }

    fn lines(&self) -> Value {
        let (stacking, fill) = if self.stack {
            ("normal", 40)
        } else {
            ("none", 0)
        };
        let limits = if self.thresholds.is_empty() {
            "off"
        } else {
            "dashed"
        };
        let mut lines = json!({
            "drawStyle": "line",
            "lineWidth": 1,
            "fillOpacity": fill,
            "showPoints": "never",
            "spanNulls": false,
            "stacking": { "mode": stacking, "group": "A" },
            "thresholdsStyle": { "mode": limits },
        });
        if self.quiet && COUNT_UNITS.contains(&self.unit.as_str()) {
            lines["axisSoftMax"] = 1.into();
        }
        lines
    }
}

impl Query {
    fn render(&self, letter: char, kind: Kind) -> Value {
        // The last value of a range would show a dead node as it was before it died.
        let is_instant = kind == Kind::Stat;
        json!({
            "refId": letter.to_string(),
            "datasource": datasource(),
            "editorMode": "code",
            "expr": self.expr,
            "legendFormat": self.legend,
            "range": !is_instant,
            "instant": is_instant,
        })
    }
}

/// The override that removes series of only zeros from the legend and the tooltip.
fn zeros_hidden() -> Value {
    let zeros = json!({ "reducer": "allIsZero", "op": "gte", "value": 0 });
    let places = json!({ "legend": true, "tooltip": true, "viz": false });
    json!({
        "matcher": { "id": "byValue", "options": zeros },
        "properties": [{ "id": "custom.hideFrom", "value": places }],
    })
}

fn datasource() -> Value {
    json!({ "type": "prometheus", "uid": "${datasource}" })
}

fn variable(name: &str, label: &str, query: &str) -> Value {
    json!({
        "type": "query",
        "name": name,
        "label": label,
        "datasource": datasource(),
        "query": query,
        "definition": query,
        "refresh": 2,
        "sort": 1,
    })
}

fn links() -> Value {
    json!({
        "title": "Kelp",
        "type": "dashboards",
        "icon": "external link",
        "tooltip": "The other dashboards of Kelp",
        "tags": ["kelp"],
        "asDropdown": false,
        "targetBlank": false,
        "includeVars": true,
        "keepTime": true,
    })
}

fn elections() -> Value {
    json!({
        "name": "Elections",
        "datasource": datasource(),
        "enable": true,
        "hide": false,
        "iconColor": "orange",
        "expr": ELECTIONS,
        "step": ELECTIONS_STEP,
        "titleFormat": "Election",
    })
}

fn graph_options() -> Value {
    json!({
        "legend": {
            "displayMode": "list",
            "placement": "bottom",
            "showLegend": true,
            "calcs": [],
        },
        "tooltip": { "mode": "multi", "sort": "desc" },
    })
}

fn stat_options(named: bool) -> Value {
    let text = if named { "name" } else { "auto" };
    json!({
        "colorMode": "value",
        "graphMode": "none",
        "justifyMode": "auto",
        "orientation": "horizontal",
        "percentChangeColorMode": "standard",
        "reduceOptions": { "calcs": ["lastNotNull"], "fields": "", "values": false },
        "showPercentChange": false,
        "textMode": text,
        "wideLayout": true,
    })
}

fn states_options() -> Value {
    json!({
        "showValue": "auto",
        "rowHeight": 0.9,
        "mergeValues": true,
        "alignValue": "left",
        "legend": {
            "displayMode": "list",
            "placement": "bottom",
            "showLegend": true,
            "calcs": [],
        },
        "tooltip": { "mode": "single", "sort": "none" },
    })
}
