//! The replies to the subcommands of SENTINEL, and the same facts for INFO.

use std::time::Duration;

use kelp_admin::lock::lock;
use kelp_redis::Reply;
use kelp_redis::route::SentinelCommand;
use kelp_state::NodeId;
use kelp_wire::Status;
use tokio::time::{sleep, timeout};

use crate::ports::failure::{Failure, Result};
use crate::ports::redis_port::node::NodeCall;
use crate::ports::redis_port::node::cluster::describe::cluster_id_of;
use crate::ports::redis_port::{Endpoint, RedisContext};
use crate::replica::shard::all_nodes;

/// How long a command waits for a node that can serve: longer than it takes to replace a frozen one.
const WAIT_MAX: Duration = Duration::from_millis(1_500);

/// While a command waits, it asks for new reports this often.
const ASK_INTERVAL: Duration = Duration::from_millis(50);

/// The names that get a message on a switch, beside the configured ones. The oldest is dropped.
const ASKED_NAMES_MAX: usize = 256;

const NAME_BYTES_MAX: usize = 200;

/// Clients take `LOADING` for a failed connection, and ask the next Sentinel.
pub(crate) const NO_MASTER: Failure =
    Failure::of("LOADING this node knows no master that can serve; ask another Sentinel")
        .caused_by(Status::Unavailable);

/// Checks a master name. As in Redis, it must fit into the line of a message.
pub(crate) fn check_master_name(name: &[u8]) -> Result<&str, String> {
    let text = str::from_utf8(name).ok();
    let text = text.filter(|text| (1..=NAME_BYTES_MAX).contains(&text.len()));
    text.filter(|text| !text.contains(char::is_control))
        .ok_or_else(|| format!("a master name has 1 to {NAME_BYTES_MAX} bytes of printable text"))
}

impl NodeCall {
    pub(crate) async fn sentinel(self, command: SentinelCommand) -> Result<Reply> {
        if self.is_cluster {
            return Err(Failure::of("ERR SENTINEL is not allowed in cluster mode"));
        }
        let context = &self.context;
        let name = self.arguments.get(2).map(|name| check_master_name(name));
        let name = name
            .transpose()
            .map_err(|text| Failure::new(format!("ERR {text}")))?;
        name.inspect(|name| remember_name(context, name));
        let named = named_node(context).await;
        if command == SentinelCommand::MasterAddress {
            let sentinel = &context.registry().sentinel;
            sentinel.note_answer(&self.client, named.is_some());
        }
        let others = other_sentinels(context, self.is_sentinel);
        let number = lock(&context.registry().sentinel.view).choice_number();
        let master = |name: &str| describe_master(context, name, named.as_ref(), &others, number);
        Ok(match command {
            SentinelCommand::MasterAddress => named.map_or(Reply::NullArray, |(_, endpoint)| {
                Reply::bulks([endpoint.host.into(), endpoint.port.to_string().into()])
            }),
            // After a master that is flagged as down, node-redis asks the same Sentinel again.
            SentinelCommand::Master if self.is_sentinel && named.is_none() => {
                return Err(NO_MASTER);
            }
            SentinelCommand::Master => master(name.unwrap_or_default()),
            SentinelCommand::Masters => Reply::Array(
                context
                    .master_names
                    .iter()
                    .map(|name| master(name))
                    .collect(),
            ),
            SentinelCommand::Replicas => Reply::Array(Vec::new()),
            SentinelCommand::Sentinels => {
                let sentinels = others.iter().map(|other| {
                    let name = cluster_id_of(context, other.0);
                    texts(describe_node(context, &name, Some(other), "sentinel"))
                });
                Reply::Array(sentinels.collect())
            }
        })
    }
}

/// The section Sentinel of INFO. It does not wait for reports.
pub(crate) fn sentinel_lines(context: &RedisContext) -> Vec<String> {
    let named = lock(&context.registry().sentinel.view).named(context.port.clock.monotonic());
    let state = named.map_or_else(
        || "status=odown,address=0.0.0.0:0".to_owned(),
        |(_, Endpoint { host, port })| format!("status=ok,address={host}:{port}"),
    );
    let count = other_sentinels(context, true).len() + 1;
    let mut lines = vec![
        format!("sentinel_masters:{}", context.master_names.len()),
        "sentinel_tilt:0".to_owned(),
    ];
    lines.extend(
        context
            .master_names
            .iter()
            .enumerate()
            .map(|(at, name)| format!("master{at}:name={name},{state},slaves=0,sentinels={count}")),
    );
    lines
}

/// A majority of the voters.
pub(super) fn quorum(context: &RedisContext) -> usize {
    let members = context.replica().raft.status().members;
    members.values().filter(|member| member.voter).count() / 2 + 1
}

/// The ports of the other nodes, of the kind that the client has reached. `StackExchange.Redis`
/// fails if one of its Sentinels has another mode.
fn other_sentinels(context: &RedisContext, is_sentinel_port: bool) -> Vec<(NodeId, Endpoint)> {
    let view = &context.registry().sentinel.view;
    let now = context.port.clock.monotonic();
    if !is_sentinel_port {
        return lock(view).others(now);
    }
    let members = all_nodes(&context.replica().raft);
    let ports = lock(view).other_sentinel_ports(now).into_iter();
    ports
        .map(|(node, port)| (node, port.reaching(members.get(&node))))
        .collect()
}

/// The chosen node, once it has shown that it is alive. A client that has just lost its
/// connection must not be sent back to the same node.
async fn named_node(context: &RedisContext) -> Option<(NodeId, Endpoint)> {
    let (sentinel, clock) = (&context.registry().sentinel, &context.port.clock);
    let (since, mut updates) = (clock.monotonic(), sentinel.updates.subscribe());
    // `Some(None)`: this node is down, so the client should ask the next one.
    let answer = || {
        let view = lock(&sentinel.view);
        let named = view.confirmed(since, clock.monotonic());
        (named.is_some() || view.is_down()).then_some(named)
    };
    let wait = async {
        loop {
            sentinel.wanted.notify_one();
            let answered = timeout(ASK_INTERVAL, updates.wait_for(|()| answer().is_some()));
            if answered.await.is_ok()
                && let Some(named) = answer()
            {
                if named
                    .as_ref()
                    .is_none_or(|(node, _)| *node != context.node())
                {
                    return named;
                }
                // This node may be cut off, and not know it yet.
                tokio::select! {
                    biased;
                    _ = updates.wait_for(|()| answer().as_ref() != Some(&named)) => {}
                    () = reach_majority(context, ) => return named,
                }
            }
        }
    };
    timeout(WAIT_MAX, wait).await.ok()?
}

/// Resolves when a majority has confirmed a leader that this node reaches.
async fn reach_majority(context: &RedisContext) {
    while context.replica().raft.read_index(WAIT_MAX).await.is_err() {
        sleep(ASK_INTERVAL).await;
    }
}

fn remember_name(context: &RedisContext, name: &str) {
    let mut names = lock(&context.registry().sentinel.asked_names);
    names.retain(|known| known != name);
    if names.len() == ASKED_NAMES_MAX {
        names.remove(0);
    }
    names.push(name.to_owned());
}

fn describe_master(
    context: &RedisContext,
    name: &str,
    named: Option<&(NodeId, Endpoint)>,
    others: &[(NodeId, Endpoint)],
    choice_number: u32,
) -> Reply {
    let flags = named.map_or("s_down,o_down,master,disconnected", |_| "master");
    let mut fields = describe_node(context, name, named, flags);
    fields.extend([
        ("role-reported", "master".to_owned()),
        ("config-epoch", choice_number.to_string()),
        ("num-slaves", "0".to_owned()),
        ("num-other-sentinels", others.len().to_string()),
        ("quorum", quorum(context).to_string()),
    ]);
    texts(fields)
}

/// Clients parse the address also of a master that is down.
fn describe_node(
    context: &RedisContext,
    name: &str,
    node: Option<&(NodeId, Endpoint)>,
    flags: &str,
) -> Vec<(&'static str, String)> {
    let (id, host, port) = node.map_or((String::new(), "0.0.0.0", 0), |(node, endpoint)| {
        (cluster_id_of(context, *node), &endpoint.host, endpoint.port)
    });
    vec![
        ("name", name.to_owned()),
        ("ip", host.to_owned()),
        ("port", port.to_string()),
        ("runid", id),
        ("flags", flags.to_owned()),
    ]
}

fn texts(fields: Vec<(&'static str, String)>) -> Reply {
    let fields = fields.into_iter();
    Reply::fields(fields.map(|(name, text)| (name, Reply::bulk(text))))
}
