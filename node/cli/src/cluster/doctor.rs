//! `kelp doctor`: collects diagnostics for a bug report, without user data.

use std::path::PathBuf;

use clap::Args;
use kelp_admin::cluster_view::{Answer, ClusterView};
use kelp_command::{Exit, Failure, block_on, files, terminal};
use kelp_seams::{Clock as _, SystemClock};
use kelp_server::observe::reports::ReportKind;

use super::shard::routing::{Queried, Routing};
use crate::base::{ClientArgs, Context};

const VERSION: &str = concat!("kelp ", env!("CARGO_PKG_VERSION"), "\n");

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
    let reports = [ReportKind::Status, ReportKind::Metrics];
    let routing = block_on(Routing::find(&target))?;
    let shards = block_on(routing.query_all(&reports))?;
    files::create_empty_directory(&out).map_err(|error| {
        Failure::file(Exit::Refused, &out, &error).hint("name a new or empty directory with --out")
    })?;
    let write = |name: &str, content: &str| {
        let path = out.join(name);
        let written = files::write_atomically(&path, content.as_bytes());
        written.map_err(|error| Failure::file(Exit::Refused, &path, &error))
    };
    write("README.txt", ABOUT)?;
    write("version.txt", VERSION)?;
    for Queried {
        shard,
        cluster_id,
        answers,
    } in shards
    {
        let view = ClusterView::new(cluster_id, &answers);
        let stem = if shard == 0 {
            "status".to_owned()
        } else {
            format!("status-shard{shard}")
        };
        write(&format!("{stem}.txt"), &view.table())?;
        write(&format!("{stem}.json"), &view.json())?;
        for (name, content) in answers.iter().flat_map(of_node) {
            write(&name, &content)?;
        }
        terminal::data(view.table().as_bytes())?;
    }
    terminal::message(format!(
        "wrote the diagnostic report to {}; there are no keys or values in it",
        out.display()
    ));
    Ok(Exit::Done)
}

/// One node's status and metrics files, which hold the error if it did not answer.
fn of_node(answer: &Answer) -> impl Iterator<Item = (String, String)> {
    let node = answer.member.id;
    let kinds = ["json", "metrics"].into_iter().enumerate();
    kinds.map(move |(index, kind)| {
        let text = match answer.reported(index) {
            Ok(text) => text.to_owned(),
            Err(reason) => format!("no answer: {reason}\n"),
        };
        (format!("node{node}.{kind}"), text)
    })
}
