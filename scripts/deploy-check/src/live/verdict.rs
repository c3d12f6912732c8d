//! Checks panels and alerts against the data in Prometheus.

use std::time::Duration;

use anyhow::{Context as _, Result};
use serde_json::Value;

use super::prometheus::Prometheus;
use crate::alerts::Alerts;
use crate::{Page, expressions};

/// Series that the live cluster lacks, because it has no `client_certs`. The check `alerts` makes
/// their alerts fire on nodes that do.
const OPTIONAL: [&str; 1] =
    [r#"kelp_node_tls_expiry_timestamp_seconds{certificate="client_ports"}"#];

/// Queries without values, and those that stay 0 although their panel is not quiet.
pub(super) fn panels(
    prometheus: &Prometheus,
    window: Duration,
    pages: &[Page],
) -> Result<Vec<String>> {
    let mut faults = Vec::new();
    for page in pages {
        for (place, expression) in page.board.expressions() {
            let series = prometheus.range(&expressions::filled(expression), window);
            let series = series.with_context(|| place.clone())?;
            let mut values = series.iter().flatten().peekable();
            if values.peek().is_none() {
                faults.push(format!("{place}: no data for {expression}"));
            }
        }
        for panel in page.board.panels().filter(|panel| !panel.quiet) {
            let mut moves = false;
            for query in &panel.queries {
                let series = prometheus.range(&expressions::filled(&query.expr), window)?;
                moves |= series.iter().flatten().any(|value| *value != 0.0);
            }
            if !moves {
                faults.push(format!("{}: always 0", panel.title));
            }
        }
    }
    Ok(faults)
}

/// Alerts about series that are not there, or that do not evaluate.
pub(super) fn alerts(
    prometheus: &Prometheus,
    window: Duration,
    alerts: &Alerts,
) -> Result<Vec<String>> {
    let mut faults = Vec::new();
    for alert in alerts.iter() {
        for selector in expressions::selectors(&alert.expr)? {
            let is_optional = OPTIONAL.contains(&selector.as_str());
            if !is_optional && prometheus.series_count(&selector, window)? == 0 {
                faults.push(format!("{}: no series {selector}", alert.name));
            }
        }
    }
    let rules = prometheus.ask("rules", &[])?;
    let groups = rules["groups"].as_array().context("no rule groups")?;
    let rules: Vec<&Value> = groups
        .iter()
        .filter_map(|group| group["rules"].as_array())
        .flatten()
        .collect();
    if rules.len() != alerts.count() {
        faults.push(format!(
            "Prometheus has loaded {} of {} rules",
            rules.len(),
            alerts.count()
        ));
    }
    for rule in rules {
        if rule["health"] != "ok" {
            faults.push(format!(
                "{} does not evaluate: {}",
                rule["name"], rule["lastError"]
            ));
        }
    }
    Ok(faults)
}
