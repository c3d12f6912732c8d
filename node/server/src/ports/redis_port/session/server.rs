//! The commands that the node executes: those with `Handler::Node`.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::{Bytes, BytesMut};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use kelp_raft::SyncMode;
use kelp_redis::arguments::{integer, shown};
use kelp_redis::table::{Flag, Spec};
use kelp_redis::{Error, Reply, Result};

use super::{Client, Mark, RedisContext, Session};
use crate::access::Actor;
use crate::observe::logs::AUDIT_TARGET;
use crate::ports::redis_port::info::{REDIS_VERSION, human};
use crate::ports::redis_port::peers::{bytes_of, sum};

impl Session {
    /// Changes the connection now, and returns the rest of the work with the encoded reply. All
    /// earlier commands are answered.
    pub(super) fn node_command(
        &mut self,
        mark: Mark,
        spec: &'static Spec,
        arguments: Vec<Bytes>,
    ) -> BoxFuture<'static, BytesMut> {
        self.update_metrics();
        self.update_details();
        if !spec.has(Flag::NoAuth)
            && let Err(error) =
                self.check_again(|own| own.check_in(self.database, spec, &arguments))
        {
            return std::future::ready(Reply::from(error).encode(self.version)).boxed();
        }
        self.audit_node_command(spec, &arguments);
        if spec.group == "cluster" || (self.is_cluster && spec.name == "info") {
            return self.cluster_command(spec, arguments);
        }
        let result = match spec.name.split_once('|').unwrap_or((spec.name, "")) {
            ("hello", _) => self.hello(&arguments[1..]),
            ("auth" | "unwatch", _) => Ok(Reply::ok()),
            ("acl", "whoami") => Ok(Reply::bulk(self.gate.user_name().to_owned())),
            ("quit", _) => {
                self.client.quit();
                Ok(Reply::ok())
            }
            ("reset", _) => {
                if self.subscribed.bytes > 0 {
                    self.send_messages_first();
                }
                self.reset();
                self.gate.log_out();
                self.show_user();
                self.slots.set_silent(mark.slot, false);
                Ok(Reply::simple("RESET"))
            }
            ("monitor", _) if mark.spec.is_some_and(|outer| outer.name == "exec") => Err(
                Error::of("ERR MONITOR isn't allowed for DENY BLOCKING client"),
            ),
            ("monitor", _) => {
                self.set_monitor(true);
                Ok(Reply::ok())
            }
            ("client", name)
                if !matches!(name, "list" | "kill" | "unblock" | "pause" | "unpause") =>
            {
                self.client_command(mark, name, &arguments[2..])
            }
            (name, _) if name.ends_with("subscribe") => {
                match self.change_subscriptions(name, &arguments[1..]) {
                    Ok(replies) => {
                        self.slots.set_silent(mark.slot, false);
                        return self.once_counted(name, replies);
                    }
                    Err(error) => Err(error),
                }
            }
            _ => return self.server_command(spec, arguments),
        };
        std::future::ready(result.unwrap_or_else(Reply::from).encode(self.version)).boxed()
    }

    fn server_command(
        &self,
        spec: &'static Spec,
        arguments: Vec<Bytes>,
    ) -> BoxFuture<'static, BytesMut> {
        let (context, client) = (Arc::clone(&self.context), Arc::clone(&self.client));
        let (by, actor, version) = (self.caller.to_string(), self.gate.actor(), self.version);
        async move {
            about_server(&context, (&client, &by, actor), spec, &arguments)
                .await
                .unwrap_or_else(Reply::from)
                .encode(version)
        }
        .boxed()
    }
}

async fn about_server(
    context: &RedisContext,
    (client, by, actor): (&Client, &str, Actor),
    spec: &Spec,
    arguments: &[Bytes],
) -> Result<Reply> {
    let (command, rest) = (spec.name, arguments.get(2..).unwrap_or_default());
    check_count(command, arguments)?;
    Ok(match command {
        "info" => context.info(actor.credential, &arguments[1..]).await?,
        "config|get" => context.config_get(rest).await?,
        "config|set" => context.config_set((by, actor), rest).await?,
        "config|resetstat" => {
            context.statistics.reset();
            context
                .registry()
                .usage
                .evicted_keys
                .store(0, Ordering::Relaxed);
            Reply::ok()
        }
        "lastsave" => Reply::count(context.port.clock.wall().get() / 1_000),
        "latency|histogram" => context.statistics.histograms(rest),
        "lolwut" => Reply::text(format!(
            "Kelp {}, for clients of Redis ver. {REDIS_VERSION}\n",
            env!("CARGO_PKG_VERSION")
        )),
        "memory|doctor" => {
            let [memtables, clients, data] = context.memory_use().map(|bytes| human(bytes as u64));
            Reply::text(format!(
                "This node stores {data}. In memory it holds {memtables} of recent writes and {clients} for clients.\n"
            ))
        }
        "memory|stats" => Reply::fields(
            ["memtables.bytes", "clients.normal", "dataset.bytes"]
                .into_iter()
                .zip(context.memory_use().map(Reply::count)),
        ),
        "module|list" => Reply::Array(Vec::new()),
        "role" => role(context),
        "wait" | "waitaof" => copies(context, &arguments[1..])?,
        _ if command.starts_with("slowlog|") || command.starts_with("latency|") => {
            context.slow_commands.answer(command, rest)?
        }
        _ if command.starts_with("acl|") => context.acl(actor, spec, arguments).await?,
        _ => {
            if command == "client|kill" {
                context.check_killed_user(rest)?;
            }
            let answers = context.ask_all(client.id, arguments).await?;
            if matches!(command, "client|kill" | "client|pause") {
                tracing::info!(target: AUDIT_TARGET, %by, command, "a client stops other clients");
            }
            merge(client, command, rest, &answers)?
        }
    })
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

/// The arity in the table has no upper limit for these subcommands.
fn check_count(command: &str, arguments: &[Bytes]) -> Result<()> {
    let count_max = match command {
        "client|pause" | "client|unblock" => 4,
        "acl|cat"
        | "acl|genpass"
        | "acl|log"
        | "pubsub|channels"
        | "pubsub|shardchannels"
        | "slowlog|get" => 3,
        _ => usize::MAX,
    };
    if arguments.len() <= count_max {
        return Ok(());
    }
    Err(Error::new(format!(
        "ERR unknown subcommand or wrong number of arguments for '{}'. Try {} HELP.",
        shown(&arguments[1]),
        shown(&arguments[0]).to_uppercase()
    )))
}

/// WAIT and WAITAOF: an acknowledged write is already on a majority.
fn copies(context: &RedisContext, numbers: &[Bytes]) -> Result<Reply> {
    if numbers.iter().try_fold(0, |_, number| integer(number))? < 0 {
        return Err(Error::of("ERR timeout is negative"));
    }
    let raft = &context.replica().raft;
    let others = Reply::count(
        raft.status()
            .members
            .values()
            .filter(|member| member.voter)
            .count()
            / 2,
    );
    Ok(if numbers.len() == 2 {
        others
    } else {
        Reply::Array(vec![
            Reply::count(raft.sync_mode() == SyncMode::Always),
            others,
        ])
    })
}

/// Makes one reply of the joined answers of all nodes.
fn merge(client: &Client, command: &str, arguments: &[Bytes], answers: &[Reply]) -> Result<Reply> {
    let texts = answers.iter().filter_map(bytes_of);
    if command == "client|kill" && answers.contains(&Reply::count(client.id)) {
        client.quit();
    }
    Ok(match command {
        "client|list" => Reply::text(texts.collect::<Vec<_>>().concat()),
        "client|kill" if arguments.len() == 1 => answers
            .first()
            .map(|_| Reply::ok())
            .ok_or(Error::of("ERR No such client"))?,
        "client|kill" | "client|unblock" => Reply::count(answers.len()),
        "pubsub|channels" | "pubsub|shardchannels" => Reply::bulks(texts.collect::<BTreeSet<_>>()),
        "pubsub|numpat" => Reply::count(texts.collect::<BTreeSet<_>>().len()),
        "pubsub|numsub" | "pubsub|shardnumsub" => Reply::Array(
            arguments
                .iter()
                .enumerate()
                .flat_map(|(at, name)| {
                    let counts = answers.iter().skip(at).step_by(arguments.len());
                    [Reply::Bulk(name.clone()), Reply::Integer(sum(counts))]
                })
                .collect(),
        ),
        _ => Reply::ok(),
    })
}
