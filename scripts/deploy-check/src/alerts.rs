//! Reads the alert rules, and checks that each has a severity, texts and a runbook section.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Context as _, Result};
use serde::Deserialize;

use crate::expressions;

const RULES: &str = "deploy/prometheus/rules/kelp.yml";

/// The page that has a heading for each alert.
const PAGE: &str = "docs/operations/monitoring.md";

const SEVERITIES: [&str; 2] = ["critical", "warning"];

/// All alert rules.
pub(crate) struct Alerts(Vec<Alert>);

/// One rule, as Prometheus reads it.
#[derive(Deserialize)]
pub(crate) struct Alert {
    #[serde(rename = "alert")]
    pub(crate) name: String,
    pub(crate) expr: String,
    /// How long the condition must hold before the alert fires; zero if absent.
    #[serde(rename = "for")]
    pub(crate) hold: Option<String>,
    #[serde(default)]
    labels: BTreeMap<String, String>,
    #[serde(default)]
    annotations: BTreeMap<String, String>,
}

#[derive(Deserialize)]
struct RuleFile {
    groups: Vec<Group>,
}

#[derive(Deserialize)]
struct Group {
    rules: Vec<Alert>,
}

pub(crate) fn read(root: &Path) -> Result<Alerts> {
    let text = std::fs::read_to_string(root.join(RULES)).context(RULES)?;
    let file: RuleFile = serde_saphyr::from_str(&text).context(RULES)?;
    let rules = file.groups.into_iter().flat_map(|group| group.rules);
    Ok(Alerts(rules.collect()))
}

impl Alerts {
    pub(crate) fn count(&self) -> usize {
        self.0.len()
    }

    /// Whether the alert's expression has a range selector.
    pub(crate) fn uses_range(&self, name: &str) -> bool {
        let alert = self.0.iter().find(|alert| alert.name == name);
        alert.is_some_and(|alert| alert.expr.contains('['))
    }

    /// All alerts, in the order of the file.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Alert> {
        self.0.iter()
    }

    /// Lists the missing labels, annotations and runbook sections.
    pub(crate) fn faults(&self, root: &Path) -> Result<Vec<String>> {
        let page = std::fs::read_to_string(root.join(PAGE)).context(PAGE)?;
        let headings: BTreeSet<_> = page
            .lines()
            .filter_map(|line| line.strip_prefix("### "))
            .collect();
        let mut faults = Vec::new();
        for alert in &self.0 {
            let name = alert.name.as_str();
            let mut lacks = alert.lacks();
            if !headings.contains(name) {
                lacks.push(format!("a heading in {PAGE}"));
            }
            faults.extend(lacks.into_iter().map(|what| format!("{name} lacks {what}")));
        }
        let names: BTreeSet<_> = self.0.iter().map(|alert| alert.name.as_str()).collect();
        let unknown = headings
            .iter()
            .filter(|heading| heading.starts_with("Kelp") && !names.contains(*heading));
        faults
            .extend(unknown.map(|heading| format!("{PAGE} tells of {heading}, which is no alert")));
        Ok(faults)
    }
}

impl Alert {
    /// The labels whose values its texts show.
    pub(crate) fn shown_labels(&self) -> impl Iterator<Item = &str> {
        let texts = self.annotations.values();
        let uses = texts.flat_map(|text| text.split("{{ $labels.").skip(1));
        uses.filter_map(|rest| rest.split(' ').next())
    }

    fn lacks(&self) -> Vec<String> {
        let mut lacks = Vec::new();
        let severity = self.labels.get("severity").map_or("", String::as_str);
        if !SEVERITIES.contains(&severity) {
            lacks.push(format!("a severity out of {SEVERITIES:?}"));
        }
        for annotation in ["summary", "description"] {
            let text = self.annotations.get(annotation).map_or("", String::as_str);
            if text.len() < 20 {
                lacks.push(format!("a {annotation}"));
            }
        }
        let anchor = format!("{PAGE}#{}", self.name.to_lowercase());
        let url = self
            .annotations
            .get("runbook_url")
            .map_or("", String::as_str);
        // Alertmanager and chats show the link as it is.
        if url != format!("{{{{ $externalLabels.kelp_docs }}}}/{anchor}") {
            lacks.push(format!(
                "a runbook_url below kelp_docs that ends in {anchor}"
            ));
        }
        if let Err(error) = expressions::parse(&self.expr) {
            lacks.push(format!("a valid expression: {error}"));
        }
        lacks
    }
}
