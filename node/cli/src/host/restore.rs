//! `kelp restore`: creates a new cluster from a backup.

pub(super) mod directory;
pub(crate) mod origin;
pub(crate) mod trial;

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::Args;
use kelp_admin::certs::{describe, layout};
use kelp_backup::{Goal, time_text};
use kelp_command::words::for_shell;
use kelp_command::{Environment, Exit, Failure, terminal};
use kelp_raft::RestoreAs;
use kelp_server::ports::services::administration::ShardNode;
use kelp_state::shard::FIRST_SHARD;
use kelp_state::{GroupId, Revision};

use crate::cluster::new_node::start_command;

/// Those of `--client`, `--peer` and `--http`.
const DEFAULT_PORTS: [u16; 3] = [4800, 4801, 4802];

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

To get deleted keys back into the running cluster, use `kelp undo`.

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

    /// Starts the restored node on the first host of its certificate. It joins `other_shard`.
    fn start_command(&self, id: u16, other_shard: Option<&str>) -> String {
        let certificate = describe(&layout::certificate_in(&self.certs)).ok();
        let host = certificate
            .as_ref()
            .and_then(|own| own.given_hosts().next());
        let name = self.name.clone().unwrap_or_else(|| format!("n{id}"));
        let node = host.map(|host| {
            let [client, peer, http] = DEFAULT_PORTS.map(|port| match host.parse() {
                Ok(address) => SocketAddr::new(address, port).to_string(),
                Err(_) => format!("{host}:{port}"),
            });
            ShardNode {
                id,
                name,
                peer,
                client,
                http,
            }
        });
        // A node cannot listen on a name, so it learns that from its member list.
        let named = node
            .as_ref()
            .filter(|node| node.peer.parse::<SocketAddr>().is_err());
        let flag = match (named, other_shard) {
            (None, other) => other.map(|other| format!("--join {other}")),
            (Some(ShardNode { name, peer, .. }), None) => {
                let own = for_shell(format!("id={id},name={name},peer={peer}"));
                Some(format!("--member {own}"))
            }
            (Some(ShardNode { name, peer, .. }), Some(other)) => {
                let peers = for_shell(format!("{other},{name}={peer}"));
                Some(format!("--join {peers}"))
            }
        };
        let [directory, certs] = [&self.dir, &self.certs].map(|path| path.to_string_lossy());
        start_command(&directory, &certs, node.as_ref(), flag.as_slice())
    }
}

pub(crate) fn run(args: &RestoreArgs, environment: Environment<'_>) -> Result<Exit, Failure> {
    let restored = directory::run(args, environment)?;
    if let Some((revision, time_ms)) = restored.reached {
        let time = time_text(time_ms);
        terminal::message(format!("restored up to revision {revision} of {time}"));
    }
    let (owner, peer) = match args.role() {
        RestoreAs::Cluster => ("the new cluster".to_owned(), None),
        RestoreAs::NewShard(FIRST_SHARD) => ("shard 0 of the new cluster".to_owned(), None),
        RestoreAs::NewShard(shard) => (
            format!("shard {shard} of the new cluster"),
            Some("PEER_OF_SHARD_0"),
        ),
        RestoreAs::LostShard(shard, _) => (
            format!("shard {shard} of cluster"),
            Some("PEER_OF_ANOTHER_SHARD"),
        ),
    };
    let replacement = peer.map_or_default(|peer| {
        format!(
            "replace {peer} by that address
"
        )
    });
    let text = format!(
        "node {} of {owner} {} goes on after revision {}; start it:
  {}
{replacement}\
         a backup has no options: add those of the old nodes, such as --resp and --backup-to
",
        restored.node,
        restored.cluster,
        restored.revision,
        args.start_command(restored.node.get(), peer),
    );
    terminal::data(text.as_bytes())?;
    Ok(Exit::Done)
}
