//! The commands of the node that need nothing of their connection but its identity.

pub(super) mod acl;
pub(super) mod clients;
pub(super) mod cluster;
pub(super) mod info;
pub(super) mod parameters;
pub(super) mod range;
pub(super) mod saves;
pub(super) mod sentinel;

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use kelp_admin::logs::AUDIT_TARGET;
use kelp_redis::Reply;
use kelp_redis::acl::Action;
use kelp_redis::command::Command;
use kelp_redis::route::{AclCommand, AllNodesCommand, ServerCommand, SlowCommand};
use kelp_wire::RespVersion;

use super::RedisContext;
use super::copies::known_copies;
use super::peers::{ask_all, bytes_of, sum};
use crate::access::Actor;
use crate::ports::connections::VisibleKeys;
use crate::ports::failure::{Failure, Result};
use acl::{acl, check_killed_user, rights_of};
use clients::Client;
use cluster::describe::with_cluster_mode;
use info::counts::reset_counters;
use info::{REDIS_VERSION, human, info, memory_use, sentinel_info};
use parameters::{config_get, config_set};
use saves::{background_save, last_save};

/// One such command, which has passed the check of rights. It can run in a task of its own.
pub(super) struct NodeCall {
    pub(super) context: Arc<RedisContext>,
    pub(super) client: Arc<Client>,
    /// The caller, as the log names it.
    pub(super) by: String,
    pub(super) actor: Actor,
    /// Whether it came through the cluster-mode port.
    pub(super) is_cluster: bool,
    /// Whether it came through the Sentinel port.
    pub(super) is_sentinel: bool,
    pub(super) command: &'static Command,
    /// The name comes first.
    pub(super) arguments: Vec<Bytes>,
}

impl NodeCall {
    pub(super) async fn acl(self, command: AclCommand) -> Result<Reply> {
        acl(
            &self.context,
            self.actor,
            self.command,
            command,
            &self.arguments,
        )
        .await
    }

    /// Like the others, it runs when its turn in a transaction has come.
    pub(super) fn slow(self, command: SlowCommand) -> impl Future<Output = Result<Reply>> {
        futures_util::future::lazy(move |_| {
            let visible = VisibleKeys::of(&*rights_of(&self.context, self.actor.credential)?);
            let (log, rest) = (&self.context.slow_commands, self.after_subcommand());
            log.answer(command, rest, &visible)
        })
    }

    pub(super) async fn server(self, command: ServerCommand) -> Result<Reply> {
        let (context, rest) = (&self.context, self.after_subcommand());
        Ok(match command {
            ServerCommand::Info if self.is_sentinel => sentinel_info(context, &self.arguments[1..]),
            ServerCommand::Info => {
                let info = info(
                    context,
                    self.actor.credential,
                    self.is_cluster,
                    &self.arguments[1..],
                )
                .await?;
                if self.is_cluster {
                    with_cluster_mode(context, info)
                } else {
                    info
                }
            }
            ServerCommand::BackgroundSave => {
                background_save(context, self.actor, &self.arguments[1..]).await?
            }
            ServerCommand::ReplicationOptions | ServerCommand::Sync => {
                unreachable!("they are of the connection")
            }
            ServerCommand::ConfigGet => config_get(context, rest).await?,
            ServerCommand::ConfigSet => config_set(context, &self.by, self.actor, rest).await?,
            ServerCommand::ConfigResetStatistics => {
                context.statistics.reset();
                reset_counters(context);
                Reply::ok()
            }
            ServerCommand::LastSave => Reply::count(last_save(context)),
            ServerCommand::LatencyHistogram => context.statistics.histograms(rest),
            ServerCommand::Lolwut => Reply::text(format!(
                "Kelp {}, for clients of Redis ver. {REDIS_VERSION}\n",
                env!("CARGO_PKG_VERSION")
            )),
            ServerCommand::MemoryDoctor => {
                let [memtables, clients, data] =
                    memory_use(context).map(|bytes| human(bytes as u64));
                Reply::text(format!(
                    "This node stores {data}. In memory it holds {memtables} of recent writes and {clients} for clients.\n"
                ))
            }
            ServerCommand::MemoryStatistics => Reply::fields(
                ["memtables.bytes", "clients.normal", "dataset.bytes"]
                    .into_iter()
                    .zip(memory_use(context).map(Reply::count)),
            ),
            ServerCommand::ModuleList => Reply::Array(Vec::new()),
            ServerCommand::Role if self.is_sentinel => Reply::Array(vec![
                Reply::bulk("sentinel"),
                Reply::bulks(context.master_names.iter().cloned().map(Bytes::from)),
            ]),
            ServerCommand::Role => role(context),
            // In a transaction it does not wait.
            ServerCommand::Wait => known_copies(context, &self.client, &self.arguments)?.0,
        })
    }

    /// Asks all nodes, and makes one reply of their joined answers.
    pub(super) async fn all_nodes(self, command: AllNodesCommand) -> Result<Reply> {
        let (client, rest) = (&self.client, self.after_subcommand());
        let is_kill = command == AllNodesCommand::ClientKill;
        if is_kill {
            check_killed_user(&self.context, rest)?;
        }
        let mut answers = ask_all(&self.context, client.id, &self.arguments).await?;
        if matches!(command, AllNodesCommand::Channels(_)) {
            // The name of a channel can hold a key, as that of a keyspace notification does.
            let rights = rights_of(&self.context, self.actor.credential)?;
            answers.retain(|name| bytes_of(name).is_some_and(|name| rights.allow_channel(&name)));
        }
        if command == AllNodesCommand::ClientList {
            let rights = rights_of(&self.context, self.actor.credential)?;
            if !rights.allow(Action::ListClients) {
                answers
                    .retain(|line| bytes_of(line).is_some_and(|line| is_of(&line, rights.user())));
            }
        }
        if is_kill || command == AllNodesCommand::ClientPause {
            let (by, command) = (&self.by, self.command.name);
            tracing::info!(target: AUDIT_TARGET, %by, command, "a client stops other clients");
        }
        if is_kill && answers.contains(&Reply::count(client.id)) {
            client.quit();
        }
        merge(command, rest, &answers)
    }

    fn after_subcommand(&self) -> &[Bytes] {
        self.arguments.get(2..).unwrap_or_default()
    }
}

/// Encodes the reply of `work`.
pub(super) fn encoded(
    work: impl Future<Output = Result<Reply>> + Send + 'static,
    version: RespVersion,
) -> BoxFuture<'static, Result<BytesMut>> {
    work.map(move |result| Ok(result?.encode(version))).boxed()
}

/// As in INFO, a node that cannot serve is a replica that must connect to its master.
fn role(context: &RedisContext) -> Reply {
    Reply::Array(if context.outage.can_serve() {
        vec![
            Reply::bulk("master"),
            Reply::Integer(0),
            Reply::Array(Vec::new()),
        ]
    } else {
        vec![
            Reply::bulk("slave"),
            Reply::bulk("?"),
            Reply::Integer(0),
            Reply::bulk("connect"),
            Reply::Integer(-1),
        ]
    })
}

/// Whether a line of CLIENT LIST is of this user. No value in it has a space.
fn is_of(line: &[u8], user: &str) -> bool {
    let mut fields = line.split(|byte| *byte == b' ');
    fields.any(|field| field.strip_prefix(b"user=") == Some(user.as_bytes()))
}

fn merge(command: AllNodesCommand, arguments: &[Bytes], answers: &[Reply]) -> Result<Reply> {
    let texts = answers.iter().filter_map(bytes_of);
    Ok(match command {
        AllNodesCommand::ClientList => Reply::text(texts.collect::<Vec<_>>().concat()),
        // The old form names one address.
        AllNodesCommand::ClientKill if arguments.len() == 1 => answers
            .first()
            .map(|_| Reply::ok())
            .ok_or(Failure::of("ERR No such client"))?,
        AllNodesCommand::ClientKill | AllNodesCommand::ClientUnblock => Reply::count(answers.len()),
        AllNodesCommand::ClientPause | AllNodesCommand::ClientUnpause => Reply::ok(),
        AllNodesCommand::Channels(_) => Reply::bulks(texts.collect::<BTreeSet<_>>()),
        AllNodesCommand::PatternCount => Reply::count(texts.collect::<BTreeSet<_>>().len()),
        AllNodesCommand::SubscriberCounts(_) => Reply::Array(
            arguments
                .iter()
                .enumerate()
                .flat_map(|(at, name)| {
                    let counts = answers.iter().skip(at).step_by(arguments.len());
                    [Reply::Bulk(name.clone()), Reply::Integer(sum(counts))]
                })
                .collect(),
        ),
    })
}
