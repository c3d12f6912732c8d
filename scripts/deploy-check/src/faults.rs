//! Checks that each alert fires when its fault happens, with the labels that its texts show.
//!
//! `sim alerts` of `cluster-tests` injects the faults and samples the nodes' metrics every
//! five seconds. `promtool` evaluates each rule, with its `for`, on those samples.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, bail, ensure};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::alerts::{self, Alert};
use crate::expressions;

#[derive(Deserialize)]
struct Recording {
    /// A substring of the expression and its replacement for a small cluster.
    shrunk: Option<(String, String)>,
    sampled: Sampled,
}

#[derive(Deserialize)]
struct Sampled {
    interval_seconds: u64,
    fault_after: usize,
    count: usize,
    series: BTreeMap<String, Vec<Option<f64>>>,
}

/// Checks these alerts, or all.
pub(crate) fn run(root: &Path, folder: &Path, names: &[String]) -> Result<()> {
    let rules = alerts::read(root)?;
    let is_wanted = |alert: &&Alert| names.is_empty() || names.contains(&alert.name);
    let wanted: Vec<&Alert> = rules.iter().filter(is_wanted).collect();
    ensure!(!wanted.is_empty(), "no such alert");
    let mut silent = Vec::new();
    for alert in &wanted {
        if let Err(error) = check(folder, alert) {
            println!("fault: {}: {error:#}", alert.name);
            silent.push(alert.name.as_str());
        }
    }
    ensure!(
        silent.is_empty(),
        "{} of {} alerts fail their fault test",
        silent.len(),
        wanted.len()
    );
    println!(
        "{} alerts were silent, and fired when their faults happened",
        wanted.len()
    );
    Ok(())
}

fn check(folder: &Path, alert: &Alert) -> Result<()> {
    let path = folder.join(format!("{}.json", alert.name));
    let content = std::fs::read(&path).with_context(|| path.display().to_string())?;
    let seen: Recording = serde_json::from_slice(&content)?;
    let mut expression = alert.expr.clone();
    if let Some((from, to)) = &seen.shrunk {
        ensure!(
            expression.contains(from),
            "there is no {from} in it any more"
        );
        expression = expression.replacen(from, to, 1);
    }
    let mut rule = json!({"alert": alert.name, "expr": expression});
    if let Some(hold) = &alert.hold {
        rule["for"] = json!(hold);
    }
    let rules = folder.join(format!("{}.rules.yml", alert.name));
    let groups = json!({"groups": [{"name": "fault", "rules": [rule]}]});
    std::fs::write(&rules, groups.to_string())?;
    let test = folder.join(format!("{}.test.yml", alert.name));
    std::fs::write(&test, test_of(alert, &rules, &seen.sampled)?.to_string())?;
    let output = Command::new("promtool")
        .args(["test", "rules"])
        .arg(&test)
        .output()?;
    if !output.status.success() {
        let printed = [output.stdout, output.stderr].concat();
        bail!("{}", String::from_utf8_lossy(&printed).trim().to_owned());
    }
    Ok(())
}

/// Builds a `promtool` test file as JSON, which is valid YAML.
fn test_of(alert: &Alert, rules: &Path, sampled: &Sampled) -> Result<Value> {
    let selectors = expressions::selectors(&alert.expr)?;
    let name = |series: &str| series.split('{').next().unwrap_or_default().to_owned();
    let names: Vec<String> = selectors.iter().map(|selector| name(selector)).collect();
    let wanted = sampled
        .series
        .iter()
        .filter(|(series, _)| names.contains(&name(series)));
    let series: Vec<Value> = wanted
        .map(|(series, values)| {
            let mut was_there = false;
            let values = values.iter().map(|value| match value {
                Some(value) => {
                    was_there = true;
                    value.to_string()
                }
                // A series that is missing from a scrape becomes stale at once.
                None if std::mem::take(&mut was_there) => "stale".to_owned(),
                None => "_".to_owned(),
            });
            json!({"series": series, "values": values.collect::<Vec<_>>().join(" ")})
        })
        .collect();
    ensure!(!series.is_empty(), "none of its series was seen");
    // A pending alert does not count as silent.
    let any = format!("ALERTS{{alertname=\"{}\"}}", alert.name);
    let under_fault = sampled.interval_seconds * (sampled.count - sampled.fault_after) as u64;
    let matchers = alert.shown_labels().map(|label| format!("{label}!=\"\""));
    let firing = format!(
        "ALERTS{{alertname=\"{}\",alertstate=\"firing\",{}}}",
        alert.name,
        matchers.collect::<Vec<_>>().join(",")
    );
    let at = |count: usize| {
        format!(
            "{}s",
            sampled.interval_seconds * (count as u64).saturating_sub(1)
        )
    };
    Ok(json!({
        "rule_files": [rules.canonicalize()?],
        "evaluation_interval": format!("{}s", sampled.interval_seconds),
        "tests": [{
            "interval": format!("{}s", sampled.interval_seconds),
            "input_series": series,
            "promql_expr_test": [
                {"expr": format!("count({any})"), "eval_time": at(sampled.fault_after), "exp_samples": []},
                {
                    "expr": format!("max(max_over_time({firing}[{under_fault}s]))"),
                    "eval_time": at(sampled.count),
                    "exp_samples": [{"labels": "{}", "value": 1}],
                },
            ],
        }],
    }))
}
