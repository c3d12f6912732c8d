//! `kelp restore`: creates a new cluster from a backup.

mod directory;

use std::path::PathBuf;

use clap::Args;
use kelp_command::{Exit, Failure, terminal};

#[derive(Debug, Args)]
#[command(after_help = "\
Creates the data directory for the first node of a new cluster. The cluster has a new id, so it
needs new certificates. Its revisions start far above the old ones. Client sessions and the old
membership are not restored; users and their passwords are. Then start the node and add the
others, which copy its data. With `kelp start --client-certs` and a node bundle of the old CA,
applications keep their ca.crt.

Examples:
  kelp certs init --ca-dir ca
  kelp certs issue --ca-dir ca --node 1 --host 10.0.0.1 --out certs
  kelp restore backup --dir data --certs certs
  kelp start --dir data --certs certs \\
      --client 10.0.0.1:4800 --peer 10.0.0.1:4801 --http 10.0.0.1:4802
  kelp member add --help                          add the other nodes")]
pub(crate) struct RestoreArgs {
    /// Backup directory
    #[arg(value_name = "BACKUP")]
    backup: PathBuf,
    /// Data directory to create; it must be absent or empty
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,
    /// The certificates of the first node of the new cluster
    #[arg(long, value_name = "DIR")]
    certs: PathBuf,
    /// Node name [default: n followed by the node id]
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// Leave out the users; the new cluster is open until `kelp auth enable`
    #[arg(long)]
    without_users: bool,
}

pub(crate) fn run(args: &RestoreArgs) -> Result<Exit, Failure> {
    let restored = directory::run(args)?;
    let text = format!(
        "node {} of the new cluster {} goes on after revision {}; start it with `kelp start --dir {} \
         --certs {}`; --client, --peer and --http say where others reach it\n",
        restored.node,
        restored.cluster,
        restored.revision,
        args.dir.display(),
        args.certs.display()
    );
    terminal::data(text.as_bytes())?;
    Ok(Exit::Done)
}
