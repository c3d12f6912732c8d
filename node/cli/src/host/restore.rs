//! `kelp restore`: creates a new cluster from a backup.

pub(super) mod directory;
mod origin;
pub(crate) mod trial;

use std::path::PathBuf;

use clap::Args;
use kelp_backup::{Goal, time_text};
use kelp_command::words::for_shell;
use kelp_command::{Environment, Exit, Failure, terminal};
use kelp_raft::shard::FIRST_SHARD;
use kelp_raft::{GroupId, RestoreAs, Revision};

#[derive(Debug, Args)]
#[command(after_help = "\
Creates the data directory for the first node of a new cluster. The cluster has a new id, so it
needs new certificates. Its revisions start far above the old ones. Client sessions and the old
membership are not restored; users and their passwords are. Then start the node and add the
others, which copy its data. With `kelp start --client-certs` and a node bundle of the old CA,
applications keep their ca.crt.

From generations it restores the newest, with all of the log archive. --until names an earlier
moment: `kelp backup list` shows the revision of each generation, and `kelp audit` the revision
before a FLUSHALL. A number that could also be a Unix time is refused: write revision:NUMBER.

Restore on one node only. A restored node exits if another one that its --join names has data.

With several shards, restore each onto a first node of its own, and start all of those before you
add others. With --unsafe and a new node id, a lost shard returns to its running cluster.

Examples:
  kelp certs init --ca-dir ca
  kelp certs issue --ca-dir ca --node 1 --host 10.0.0.1 --out certs
  kelp restore backup --dir data --certs certs
  kelp restore s3://kelp/shop --until 2026-03-01T14:05:00Z --dir data --certs certs
  kelp start --dir data --certs certs \\
      --client 10.0.0.1:4800 --peer 10.0.0.1:4801 --http 10.0.0.1:4802
  kelp member add --help                          add the other nodes")]
pub(crate) struct RestoreArgs {
    /// Backup directory, or `s3://BUCKET/PREFIX`
    #[arg(value_name = "BACKUP")]
    pub(super) backup: PathBuf,
    /// Data directory to create; it must be absent or empty
    #[arg(long, value_name = "DIR")]
    pub(super) dir: PathBuf,
    /// The certificates of the first node of the new cluster
    #[arg(long, value_name = "DIR")]
    pub(super) certs: PathBuf,
    /// Node name [default: n followed by the node id]
    #[arg(long, value_name = "NAME")]
    pub(super) name: Option<String>,
    /// The last change to keep: a revision, a time with its zone, or SHARD:REVISION,SHARD:REVISION
    #[arg(long, value_name = "TIME|REVISION")]
    pub(super) until: Option<Goal>,
    /// Leave out the users; the new cluster is open until `kelp auth enable`
    #[arg(long)]
    pub(super) without_users: bool,
    /// The shard to restore, if the cluster had several
    #[arg(long, value_name = "SHARD")]
    pub(super) shard: Option<u32>,
    /// Restore that shard into the backup's own cluster; its old nodes must never run again
    #[arg(long = "unsafe", requires = "shard", conflicts_with = "without_users")]
    pub(super) is_lost: bool,
    /// Continue above this revision, which an earlier restore or recovery of the shard has reached
    #[arg(long, value_name = "REVISION", requires = "is_lost", value_parser = clap::value_parser!(u64).range(..1 << 55))]
    pub(super) after_revision: Option<u64>,
}

impl RestoreArgs {
    fn role(&self) -> RestoreAs {
        match self.shard.map(GroupId::new) {
            None => RestoreAs::Cluster,
            Some(shard) if self.is_lost => {
                RestoreAs::LostShard(shard, Revision::new(self.after_revision.unwrap_or(0)))
            }
            Some(shard) => RestoreAs::NewShard(shard),
        }
    }
}

pub(crate) fn run(args: &RestoreArgs, environment: Environment<'_>) -> Result<Exit, Failure> {
    let restored = directory::run(args, environment)?;
    if let Some((revision, time_ms)) = restored.reached {
        let time = time_text(time_ms);
        terminal::message(format!("restored up to revision {revision} of {time}"));
    }
    let (owner, join) = match args.role() {
        RestoreAs::Cluster => ("the new cluster".to_owned(), ""),
        RestoreAs::NewShard(FIRST_SHARD) => ("shard 0 of the new cluster".to_owned(), ""),
        RestoreAs::NewShard(shard) => (
            format!("shard {shard} of the new cluster"),
            " --join PEER_OF_SHARD_0",
        ),
        RestoreAs::LostShard(shard, _) => (
            format!("shard {shard} of cluster"),
            " --join PEER_OF_ANOTHER_SHARD",
        ),
    };
    let text = format!(
        "node {} of {owner} {} goes on after revision {}; start it with `kelp start --dir {} \
         --certs {}{join}`; --client, --peer and --http say where others reach it\n",
        restored.node,
        restored.cluster,
        restored.revision,
        for_shell(args.dir.display()),
        for_shell(args.certs.display())
    );
    terminal::data(text.as_bytes())?;
    Ok(Exit::Done)
}
