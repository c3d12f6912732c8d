//! A dashboard definition, parsed from its TOML file in `deploy/grafana`.
//!
//! The file lists rows, their panels and the panels' queries. `render` adds the settings that all
//! panels share (data source, legend, colours, layout).

mod render;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use serde::Deserialize;

use crate::expressions;

/// Columns of Grafana's grid.
const COLUMNS: u32 = 24;

/// One dashboard.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Board {
    /// Its name in links, and that of its file.
    pub(crate) uid: String,
    title: String,
    description: String,
    /// Whether the reader chooses nodes; else a panel shows all of them.
    #[serde(default)]
    choose_nodes: bool,
    #[serde(rename = "row")]
    rows: Vec<Row>,
}

/// A heading and the panels below it. The first row is the summary; all others start folded.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Row {
    title: String,
    /// Height of each panel, in grid units.
    #[serde(default = "height_default")]
    height: u32,
    #[serde(rename = "panel")]
    panels: Vec<Panel>,
}

fn height_default() -> u32 {
    8
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "each is an independent key of the TOML file"
)]
pub(crate) struct Panel {
    pub(crate) title: String,
    /// How to read the panel and how to react.
    description: String,
    #[serde(default)]
    kind: Kind,
    /// Columns of the grid, of 24.
    #[serde(default = "width_default")]
    width: u32,
    /// Grid units, if they differ from those of its row.
    height: Option<u32>,
    /// A unit of Grafana: `s`, `bytes`, `reqps`, `percentunit`, ...
    unit: String,
    decimals: Option<u32>,
    min: Option<f64>,
    max: Option<f64>,
    /// Whether the series are stacked.
    #[serde(default)]
    stack: bool,
    /// Whether to show the series name instead of its value.
    #[serde(default)]
    named: bool,
    /// Whether every value is 0 while nothing is wrong. Any other panel must move under load.
    #[serde(default)]
    pub(crate) quiet: bool,
    /// Whether the legend omits series that are always 0, so that the others have space.
    #[serde(default)]
    hide_zeros: bool,
    /// The text in place of "No data", if a healthy cluster can lack the series.
    empty: Option<String>,
    /// The colour below the first threshold, if it is not green.
    base_color: Option<String>,
    /// Colour thresholds in ascending order.
    #[serde(default)]
    thresholds: Vec<Threshold>,
    /// Value-to-text mappings.
    #[serde(default)]
    words: Vec<Word>,
    pub(crate) queries: Vec<Query>,
}

fn width_default() -> u32 {
    8
}

/// How a panel draws.
#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
enum Kind {
    /// Lines over time.
    #[default]
    Graph,
    /// One number per series, at the end of the time range.
    Stat,
    /// States over time, one bar per series.
    States,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Threshold {
    from: f64,
    color: String,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Word {
    value: i64,
    text: String,
    color: String,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Query {
    pub(crate) expr: String,
    legend: String,
}

impl Board {
    pub(crate) fn parse(text: &str) -> Result<Self> {
        let board: Self = toml::from_str(text)?;
        for row in &board.rows {
            let is_wide = row.panels.iter().find(|panel| panel.width > COLUMNS);
            ensure!(is_wide.is_none(), "row {}: a panel is too wide", row.title);
        }
        Ok(board)
    }

    /// All panels, in order.
    pub(crate) fn panels(&self) -> impl Iterator<Item = &Panel> {
        self.rows.iter().flat_map(|row| &row.panels)
    }

    /// The expressions of all panels and of the election annotation, each with its location.
    pub(crate) fn expressions(&self) -> Vec<(String, &str)> {
        let of_panels = self.panels().flat_map(|panel| {
            let queries = panel.queries.iter();
            queries.map(|query| {
                (
                    format!("{} / {}", self.title, panel.title),
                    query.expr.as_str(),
                )
            })
        });
        let marks = (format!("{} / elections", self.title), render::ELECTIONS);
        of_panels.chain([marks]).collect()
    }

    /// Lists violations of the dashboard style rules.
    pub(crate) fn faults(&self) -> Vec<String> {
        let mut faults = Vec::new();
        let mut titles = BTreeSet::new();
        for panel in self.panels() {
            let title = &panel.title;
            if !titles.insert(title) {
                faults.push(format!("two panels are called {title:?}"));
            }
            faults.extend(
                panel
                    .faults()
                    .into_iter()
                    .map(|fault| format!("{title:?}: {fault}")),
            );
        }
        for (place, expression) in self.expressions() {
            if let Err(error) = expressions::parse(expression) {
                faults.push(format!("{place}: {error}"));
            }
            if !expression.contains("job=\"$job\"") {
                faults.push(format!("{place}: mixes the clusters of all jobs"));
            }
            if self.choose_nodes
                && !expression.contains("$instance")
                && expression != render::ELECTIONS
            {
                faults.push(format!("{place}: does not heed the chosen nodes"));
            }
        }
        faults
    }
}

impl Panel {
    fn faults(&self) -> Vec<String> {
        let mut faults = Vec::new();
        let sentence = self.description.trim_end();
        if sentence.len() < 20 || !sentence.ends_with('.') {
            faults.push("its description is no sentence".to_owned());
        }
        let is_high_good = self.thresholds.iter().any(|step| step.color == "green");
        if is_high_good && self.base_color.is_none() {
            faults.push("values below its first threshold are green; set base_color".to_owned());
        }
        if self.queries.is_empty() {
            faults.push("asks nothing".to_owned());
        }
        for query in &self.queries {
            let of_counter = ["rate(", "increase("]
                .iter()
                .any(|word| query.expr.contains(word));
            if of_counter && !query.expr.contains("$__rate_interval") {
                faults.push("a rate over a fixed time is wrong at most zooms".to_owned());
            }
            if query.legend.is_empty() {
                faults.push("a query has no legend".to_owned());
            }
        }
        faults
    }
}
