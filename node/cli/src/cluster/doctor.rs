//! `kelp doctor`: collects diagnostics for a bug report, without user data.

use std::path::{Path, PathBuf};

use clap::Args;
use kelp_command::{Exit, Failure, block_on, files, terminal};
use kelp_seams::{Clock as _, SystemClock};
use kelp_server::observe::cluster_view::Answer;
use kelp_server::observe::reports::ReportKind;

use super::status::{ask_members_for, texts};
use crate::base::connection::Target;
use crate::base::{ClientArgs, Context};

const ABOUT: &str = "\
What `kelp doctor` has collected of a cluster: how its nodes see themselves and each other (status.txt, status.json,
nodeN.json) and what they have counted (nodeN.metrics). There are addresses and names of nodes in it, and no keys,
values or certificates. The logs of the nodes are not in it: they are where their hosts keep them.
";

#[derive(Debug, Args)]
#[command(after_help = "\
The output contains node names and addresses, but no keys, values or certificates. Review it and
attach it to your bug report.

Examples:
  kelp doctor                  into a new directory kelp-doctor-...
  kelp doctor --out findings")]
pub(crate) struct DoctorArgs {
    /// Output directory, new or empty [default: kelp-doctor-TIMESTAMP]
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    #[command(flatten)]
    client: ClientArgs,
}

pub(crate) fn run(args: DoctorArgs, context: Context<'_>) -> Result<Exit, Failure> {
    let target = args.client.resolve(context)?;
    let out = args.out.unwrap_or_else(|| {
        let seconds = SystemClock::new().wall().get() / 1_000;
        PathBuf::from(format!("kelp-doctor-{seconds}"))
    });
    let findings = block_on(collect(&target))?;
    files::create_empty_directory(&out).map_err(|error| {
        Failure::file(Exit::Refused, &out, &error).hint("name a new or empty directory with --out")
    })?;
    for (name, content) in &findings.files {
        write(&out.join(name), content)?;
    }
    terminal::data(findings.summary.as_bytes())?;
    terminal::message(format!(
        "wrote the diagnostic report to {}; there are no keys or values in it",
        out.display()
    ));
    Ok(Exit::Done)
}

struct Findings {
    summary: String,
    files: Vec<(String, String)>,
}

async fn collect(target: &Target) -> Result<Findings, Failure> {
    let reports = [ReportKind::Status, ReportKind::Metrics];
    let (first, answers) = ask_members_for(target, &reports).await?;
    let (summary, json) = texts(&first, &answers);
    let mut files = vec![
        ("README.txt".to_owned(), ABOUT.to_owned()),
        (
            "version.txt".to_owned(),
            format!("kelp {}\n", env!("CARGO_PKG_VERSION")),
        ),
        ("status.txt".to_owned(), summary.clone()),
        ("status.json".to_owned(), json),
    ];
    files.extend(answers.iter().flat_map(of_node));
    Ok(Findings { summary, files })
}

/// One node's status and metrics files, which hold the error if it did not answer.
fn of_node(answer: &Answer) -> impl Iterator<Item = (String, String)> {
    let node = answer.member.id;
    let kinds = ["json", "metrics"].into_iter().enumerate();
    kinds.map(move |(place, kind)| {
        let text = match answer.reported(place) {
            Ok(text) => text.to_owned(),
            Err(reason) => format!("no answer: {reason}\n"),
        };
        (format!("node{node}.{kind}"), text)
    })
}

fn write(path: &Path, content: &str) -> Result<(), Failure> {
    let written = files::write_atomically(path, content.as_bytes());
    written.map_err(|error| Failure::file(Exit::Refused, path, &error))
}
