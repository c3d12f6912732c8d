//! Generates the Grafana dashboards and checks the files in `deploy/`.
//!
//! - `generate` turns the hand-written TOML dashboard definitions into Grafana JSON.
//! - `dashboards` checks that the JSON is current and matches Grafana's schema, that queries parse,
//!   and that every alert has a severity and a runbook section. Given a program, it also loads
//!   a cluster, kills its leader and runs every query against a real Prometheus.
//! - `alerts` evaluates each alert on metrics recorded during its fault.

#![expect(
    clippy::disallowed_methods,
    reason = "a check starts processes, reads clocks and opens sockets; no seam of Kelp stands around it"
)]

mod alerts;
mod board;
mod expressions;
mod faults;
mod live;
mod schema;

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use clap::{Parser, Subcommand};

use board::Board;

#[derive(Parser)]
#[command(about)]
struct Arguments {
    /// The root of the repository.
    #[arg(long, default_value = ".")]
    root: PathBuf,
    #[command(subcommand)]
    action: Action,
}

#[derive(Subcommand)]
enum Action {
    /// Generates the dashboards from the TOML files in `deploy/grafana`.
    Generate,
    /// Checks dashboards and alert rules.
    Dashboards {
        /// A release build of `kelp`, to run every query on a cluster under load.
        kelp: Option<PathBuf>,
    },
    /// Evaluates each alert on metrics recorded during its fault.
    Alerts {
        /// Output directory of `sim alerts`.
        #[arg(long, default_value = "target/alerts")]
        folder: PathBuf,
        /// Alerts to check (default: all).
        names: Vec<String>,
    },
}

/// A dashboard with the path and expected content of its JSON file.
struct Page {
    board: Board,
    path: PathBuf,
    json: String,
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let root = &arguments.root;
    let pages = pages(root)?;
    match arguments.action {
        Action::Generate => generate(&pages),
        Action::Dashboards { kelp } => {
            check(root, &pages)?;
            kelp.map_or(Ok(()), |kelp| live::run(root, &kelp, &pages))
        }
        Action::Alerts { folder, names } => faults::run(root, &folder, &names),
    }
}

/// Reads the dashboard definitions in `deploy/grafana`, sorted by name.
fn pages(root: &Path) -> Result<Vec<Page>> {
    let folder = root.join("deploy/grafana");
    let mut sources = Vec::new();
    for entry in std::fs::read_dir(&folder).with_context(|| folder.display().to_string())? {
        let path = entry?.path();
        if path
            .extension()
            .is_some_and(|extension| extension == "toml")
        {
            sources.push(path);
        }
    }
    sources.sort();
    ensure!(!sources.is_empty(), "no pages in {}", folder.display());
    let read = |source: &PathBuf| -> Result<Page> {
        let text = std::fs::read_to_string(source)?;
        let board = Board::parse(&text)?;
        let json = serde_json::to_string_pretty(&board.render())? + "\n";
        let path = folder
            .join("dashboards")
            .join(format!("{}.json", board.uid));
        Ok(Page { board, path, json })
    };
    let read_named = |source| read(source).with_context(|| source.display().to_string());
    sources.iter().map(read_named).collect()
}

fn generate(pages: &[Page]) -> Result<()> {
    for page in pages {
        std::fs::write(&page.path, &page.json)?;
        println!("wrote {}", page.path.display());
    }
    Ok(())
}

fn check(root: &Path, pages: &[Page]) -> Result<()> {
    let mut faults = Vec::new();
    for page in pages {
        let name = page.path.display();
        let committed = std::fs::read_to_string(&page.path).unwrap_or_default();
        if committed != page.json {
            faults.push(format!("{name}: not what its page says; run `generate`"));
        }
        let json = serde_json::from_str(&page.json)?;
        faults.extend(
            schema::faults(&json)?
                .into_iter()
                .map(|fault| format!("{name}: {fault}")),
        );
        faults.extend(
            page.board
                .faults()
                .into_iter()
                .map(|fault| format!("{name}: {fault}")),
        );
    }
    let rules = alerts::read(root)?;
    faults.extend(rules.faults(root)?);
    for fault in &faults {
        println!("fault: {fault}");
    }
    ensure!(faults.is_empty(), "{} faults", faults.len());
    let panels: usize = pages.iter().map(|page| page.board.panels().count()).sum();
    println!(
        "{} dashboards with {panels} panels and {} alerts are well",
        pages.len(),
        rules.count()
    );
    Ok(())
}
