//! `kelp kube prepare`: ends when the node can be started on its data directory.
//!
//! A directory with the data of a member is left as it is. With an empty one the node waits, for whichever comes
//! first: the signal to found a cluster, or a cluster that takes it in. A node of another shard than 0 waits for the map.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::Args;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use kelp_admin::config::members::MemberSettings;
use kelp_backup::Goal;
use kelp_command::interruption::BlockingPool;
use kelp_command::{Environment, Exit, Failure, block_on, terminal};
use kelp_server::ports::services::administration::{AccessRequest, NodeStanding, Related};
use kelp_server::ports::services::members::RequestedChange;
use kelp_server::process::founding::{FoundingSignal, PORT_DISTANCE};
use kelp_server::process::{origin, removal};
use kelp_state::NodeId;

use super::shards::Stage;
use super::volume::{self, Identity};
use super::{NodeArgs, Pod, RETRY_PAUSE, Waiting, until_signal};
use crate::access::request::{call, send};
use crate::base::connection::Target;
use crate::cluster::member::{request_change, requested};
use crate::host::restore::{self, RestoreArgs};

const NO_MAJORITY: &str =
    "no majority of the cluster answers; if all volumes are lost, restore a backup";

#[derive(Debug, Args)]
pub(super) struct PrepareArgs {
    /// Accept a data directory that is a copy, because its original will never run again
    #[arg(long)]
    accept_copy: bool,
    /// Found the cluster from this backup, which the first node restores
    #[arg(long, value_name = "BACKUP")]
    restore_from: Option<PathBuf>,
    /// The last change of the backup to keep
    #[arg(long, value_name = "TIME|REVISION", requires = "restore_from")]
    until: Option<Goal>,
    /// The cluster of the backup may have had several shards
    #[arg(long, requires = "restore_from")]
    sharded: bool,
    #[command(flatten)]
    node: NodeArgs,
}

pub(super) fn run(args: &PrepareArgs, environment: Environment<'_>) -> Result<Exit, Failure> {
    let pod = Pod::new(&args.node, environment)?;
    let (directory, certs) = (&pod.settings.directory, &pod.settings.certs);
    let signal = FoundingSignal::new(certs)?;
    let node = signal.node();
    if removal::is_removed(directory) || is_removed(&pod, node) {
        volume::set_aside(directory)?;
    }
    if volume::has_data(directory) {
        if args.accept_copy {
            origin::forget(directory).map_err(|error| Failure::directory(directory, &error))?;
        }
        return Ok(Exit::Done);
    }
    volume::clear(directory)?;
    let own = pod.members().iter().find(|own| own.id == node.get());
    let own = own.ok_or_else(|| Failure::usage(format!("join: it does not list node {node}")))?;
    let restore = args.restore_from.clone().map(|backup| RestoreArgs {
        backup,
        dir: directory.clone(),
        certs: certs.clone(),
        name: Some(own.name.clone()),
        until: args.until.clone(),
        without_users: false,
        shard: (args.sharded || pod.shard > 0).then_some(pod.shard),
        is_lost: false,
        after_revision: None,
    });
    if pod.shard > 0 {
        let restore = restore.filter(|_| pod.members().first() == Some(own));
        return until_signal(enter_shard(&pod, own, restore));
    }
    // The others join a restored node, which is the only member.
    let awaits_signal = restore.is_none() || pod.members().first() == Some(own);
    let peer = pod.settings.peer;
    let address = SocketAddr::new(peer.ip(), peer.port().saturating_add(PORT_DISTANCE));
    let signalled = async {
        loop {
            let waited = signal.wait(address).await;
            waited.map_err(|error| Failure::unavailable(format!("{address}: {error}")))?;
            if awaits_signal {
                return Ok::<_, Failure>(());
            }
        }
    };
    let pool = BlockingPool::default();
    until_signal(async {
        tokio::select! {
            joined = join(&pod, own, &pool) => return joined,
            signalled = signalled => signalled?,
        }
        terminal::message("all nodes are empty: a new cluster is founded");
        let Some(restore) = restore else {
            return Ok(Exit::Done);
        };
        let restore = move || restore::run(&restore, &crate::process_environment);
        pool.run(restore).await?
    })
}

async fn enter_shard(
    pod: &Pod,
    own: &MemberSettings,
    mut restore: Option<RestoreArgs>,
) -> Result<Exit, Failure> {
    let (mut waiting, pool) = (Waiting::default(), BlockingPool::default());
    loop {
        let cause = match Stage::find(pod).await {
            Ok(Stage::Planned) => return Ok(Exit::Done),
            Ok(Stage::Formed) => return join(pod, own, &pool).await,
            Ok(Stage::Vacant) => match restore.take() {
                Some(restore) => {
                    return pool
                        .run(move || restore::run(&restore, &crate::process_environment))
                        .await?;
                }
                None => "its first node has not restored it yet",
            },
            Ok(Stage::Absent) => {
                "its split is not planned; the log of the job that splits says why"
            }
            Err(_) => "no node answers",
        };
        waiting.pause(format!("shard {}: {cause}", pod.shard)).await;
    }
}

/// Whether the node's own shard has known this very directory, and has removed the node. A pod may
/// have gone before its node learned of that. The answer is not waited for long, because the cluster
/// may need this node to give one.
fn is_removed(pod: &Pod, node: NodeId) -> bool {
    let directory = &pod.settings.directory;
    // The node reports an identity that cannot be read.
    let Ok(own) = volume::id(directory) else {
        return false;
    };
    let answer = ask_own_shard(pod, &pod.target.within(3 * RETRY_PAUSE), node.get());
    answer.is_ok_and(|(standing, _)| standing.has_removed(pod.shard, own))
}

/// Lets the data from before the removal be deleted only if it is the past of the shard at `node`.
fn check_set_aside(pod: &Pod, node: &Target, standing: &NodeStanding) -> Result<(), Failure> {
    let directory = &pod.settings.directory;
    let Some(aside) = standing
        .directory
        .and_then(|id| volume::kept(directory, id))
    else {
        return Ok(());
    };
    let cause = match volume::position(aside.path()) {
        Ok(position) => {
            let request = AccessRequest::Relate {
                position: position.encode().into(),
            };
            match send(node, &request)? {
                Related::Continued => return Ok(()),
                Related::Other(cause) => cause,
                _ => "it has later writes than the cluster".to_owned(),
            }
        }
        Err(failure) => failure.message,
    };
    let kept = aside
        .keep_for_good()
        .map_err(|error| Failure::directory(aside.path(), &error))?;
    terminal::message(format!(
        "the data from before the removal may have writes that the cluster lacks, and stays in {} until you delete it: {cause}",
        kept.display()
    ));
    Ok(())
}

/// The first answer that is not of another shard, and the connection to its node. The name of a pod
/// can still lead to its former address, which another pod has now.
fn ask_own_shard(pod: &Pod, nodes: &Target, id: u16) -> Result<(NodeStanding, Target), Failure> {
    let ask = async |endpoint: &String| {
        let mut node = nodes.clone();
        node.endpoints = vec![endpoint.clone()];
        let (standing, _) = call::<NodeStanding>(&node, &AccessRequest::Standing { id }).await?;
        if !standing.is_of(pod.shard) {
            let text = format!("{endpoint} leads to shard {}", standing.shard);
            return Err(Failure::unavailable(text));
        }
        Ok((standing, node))
    };
    block_on(async {
        let mut answers: FuturesUnordered<_> = nodes.endpoints.iter().map(ask).collect();
        let mut cause = Failure::unavailable("no node answers");
        while let Some(answer) = answers.next().await {
            match answer {
                Ok(answer) => return Ok(answer),
                // The pod's own node never answers, so a refusal says more.
                Err(failure) if cause.exit == Exit::Unavailable => cause = failure,
                Err(_) => {}
            }
        }
        Err(cause)
    })
}

async fn join(pod: &Pod, own: &MemberSettings, pool: &BlockingPool) -> Result<Exit, Failure> {
    let mut waiting = Waiting::default();
    terminal::message(
        "the data directory is empty: this node waits for its cluster, or for `kelp kube found`",
    );
    loop {
        let (tried, member) = (pod.clone(), own.clone());
        match pool.run(move || admit(&tried, &member)).await? {
            Ok(None) => return Ok(Exit::Done),
            Ok(Some(identity)) => {
                volume::make_space(&pod.settings.directory, identity)?;
                volume::recreate(&pod.settings.directory, identity)?;
                terminal::message("this node replaces its lost data from the others");
                return Ok(Exit::Done);
            }
            Err(failure) if failure.exit == Exit::Usage => return Err(failure),
            // The message of each attempt has other details.
            Err(failure) if failure.exit == Exit::Unavailable => {
                waiting.pause(NO_MAJORITY.to_owned()).await;
            }
            Err(failure) => waiting.pause(failure.message).await,
        }
    }
}

/// Makes the node a member that may start without data. Returns the identity that its directory must
/// have, if the cluster has known the node.
fn admit(pod: &Pod, own: &MemberSettings) -> Result<Option<Identity>, Failure> {
    let id = own.id;
    let (standing, node) = ask_own_shard(pod, &pod.target, id)?;
    let member = requested(own.clone());
    if standing.is_member && standing.directory.is_none() {
        return Ok(None);
    }
    if id > standing.newest {
        // An id that is passed over counts as removed.
        if id - 1 > standing.newest {
            return Err(Failure::refused(format!("node {} joins first", id - 1)));
        }
        let change = RequestedChange::Add {
            id: Some(id),
            member,
            stays_learner: false,
            join_within_ms: None,
        };
        return request_change(&node, change, None).map(|_| None);
    }
    check_set_aside(pod, &node, &standing)?;
    let change = RequestedChange::Renew {
        id,
        directory: standing.directory.unwrap_or_default(),
        boot: standing.boot,
        member,
    };
    let since = request_change(&node, change, None)?.since;
    // Asked again, so that the term is not older than the removal.
    let (standing, _) = ask_own_shard(pod, &pod.target, id)?;
    Ok(Identity::of(&standing, since.unwrap_or_default()))
}
