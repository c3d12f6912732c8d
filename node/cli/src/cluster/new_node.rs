//! Makes the commands that issue a new node's certificate and start it.
//!
//! `kelp member add`, `kelp shard split` and `kelp restore` print them. A node that is started with
//! them can take the place of any member: it has their options, and the names that their certificates
//! share. `scripts/checks/day-two` runs them behind a load balancer.

mod options;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use kelp_admin::cluster_view::Answer;
use kelp_admin::config::members::host_of;
use kelp_command::Failure;
use kelp_command::words::for_shell;
use kelp_server::ports::services::administration::{ShardNode, ShardQuery};
use serde::Serialize;

use super::shard::query;
use crate::base::connection::Target;
use crate::base::output::printable;
use options::Inherited;

/// The data directory of the systemd service.
const DATA_DIRECTORY: &str = "/var/lib/kelp";

/// What the members of a shard pass on to its new nodes.
pub(crate) struct Template {
    /// The names and texts of the flags of each member, or why they are not known.
    options: Result<Vec<(String, String)>, String>,
    /// For each member that reports them, the hosts in its certificate, and whether each is its own.
    hosts: Vec<BTreeMap<String, bool>>,
}

/// How to start some new nodes.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Steps {
    /// The further flags of `kelp start`, by node id.
    options: BTreeMap<u16, Vec<String>>,
    /// Whole commands for a shell, by node id.
    commands: BTreeMap<u16, Commands>,
    /// What the operator must add to them.
    notes: Vec<String>,
}

#[derive(Debug, Serialize)]
struct Commands {
    #[serde(skip)]
    host: String,
    issue: String,
    start: String,
}

impl Template {
    /// Asks the members of a shard. `answers` are their reports. What stays unknown becomes a note.
    pub(crate) async fn query(
        target: &Target,
        shard: u32,
        answers: impl Future<Output = Result<Vec<Answer>, Failure>>,
    ) -> (Self, Vec<Answer>) {
        let options = query(target, ShardQuery::Options { shard });
        let (options, answers) = tokio::join!(options, answers);
        let answers = answers.unwrap_or_default();
        let hosts = answers.iter().filter_map(|answer| {
            let hosts = answer.setup()?.hosts.iter();
            let hosts = hosts.map(|host| (host.clone(), answer.member.is_at(host)));
            Some(hosts.collect())
        });
        let template = Self {
            options: options.map_err(|failure| failure.message),
            hosts: hosts.collect(),
        };
        (template, answers)
    }

    /// The steps for the nodes `new`, which join the peers `join`. `members` are those of all shards.
    pub(crate) fn steps(&self, new: &[ShardNode], members: &[ShardNode], join: &str) -> Steps {
        let nodes = [members, new].concat();
        let mut inherited = Inherited::new(self.options.as_deref().unwrap_or_default(), &nodes);
        let (shared, mut steps) = (self.shared_hosts(), Steps::default());
        for node in new {
            let (id, flags) = (node.id, inherited.flags_of(node));
            let directory = if shares_machine(node, &nodes) {
                format!("{DATA_DIRECTORY}-n{id}")
            } else {
                DATA_DIRECTORY.to_owned()
            };
            // `--join` numbers its peers, and the one at the position of the own id must be this node.
            let peers = join.split(',').take(usize::from(id).max(2) - 1);
            let join = format!("--join {}", for_shell(Vec::from_iter(peers).join(",")));
            let further = [&[join][..], &flags].concat();
            let commands = Commands {
                host: host_of(&node.peer).to_owned(),
                issue: issue_command(node, &shared),
                start: start_command(&directory, &format!("n{id}"), Some(node), &further),
            };
            steps.options.insert(id, flags);
            steps.commands.insert(id, commands);
        }
        steps.notes = inherited.notes();
        steps.notes.extend(self.notes(&shared));
        steps
    }

    /// The hosts by which clients reach any member. A host that only one of several certificates has
    /// is taken for another name of that member's machine.
    fn shared_hosts(&self) -> BTreeSet<&str> {
        let count = |host: &str| {
            let naming = self.hosts.iter().filter(|own| own.contains_key(host));
            naming.count()
        };
        let further = self.further_hosts();
        further
            .filter(|host| count(host) >= self.hosts.len().min(2))
            .collect()
    }

    /// The hosts in the certificates that are not those of their members' addresses.
    fn further_hosts(&self) -> impl Iterator<Item = &str> {
        let all = self.hosts.iter().flatten();
        all.filter_map(|(host, is_own)| (!is_own).then_some(host.as_str()))
    }

    fn notes(&self, shared: &BTreeSet<&str>) -> Vec<String> {
        let mut notes = Vec::new();
        if let Err(cause) = &self.options {
            notes.push(format!(
                "give each new node the options of the members too, such as --resp and \
                 --backup-to; they are not known here: {cause}"
            ));
        }
        if self.hosts.is_empty() {
            notes.push(
                "no member reports the names in its certificate: add a --host for each that they \
                 share, such as that of a load balancer"
                    .to_owned(),
            );
        }
        if !shared.is_empty() {
            notes.push(format!(
                "the members' certificates name {}: if that is a load balancer, add each new node \
                 to it",
                Vec::from_iter(shared.iter().copied()).join(", ")
            ));
        }
        let single = self.further_hosts().find(|host| !shared.contains(host));
        notes.extend(single.map(|host| {
            format!(
                "one member's certificate also names {host}: add a --host for each further name \
                 by which clients reach a new node"
            )
        }));
        notes
    }
}

impl Steps {
    pub(crate) fn text(&self) -> String {
        let starts = self.commands.iter().map(|(id, commands)| {
            let [host, issue, start] =
                [&commands.host, &commands.issue, &commands.start].map(|text| printable(text));
            let start = start.replacen(" --join ", " \\\n    --join ", 1);
            format!(
                "node {id} may join\n\
                 make its certificates where the CA key is, and copy the folder to {host}:\n  \
                 {issue}\n\
                 start it there, on an empty directory:\n  \
                 {start}\n"
            )
        });
        let notes = self.notes.iter().map(|note| printable(note) + "\n");
        starts.chain(notes).collect()
    }
}

/// The command that starts a node; without `node`, on the default addresses. `flags` are quoted.
pub(crate) fn start_command(
    directory: &str,
    certs: &str,
    node: Option<&ShardNode>,
    flags: &[String],
) -> String {
    let (directory, certs) = (for_shell(directory), for_shell(certs));
    let mut words = vec![format!("kelp start --dir {directory} --certs {certs}")];
    if let Some(node) = node {
        let ports = [
            ("client", &node.client),
            ("peer", &node.peer),
            ("http", &node.http),
        ];
        // The brackets of an IPv6 address are a pattern for a shell.
        words.extend(
            ports.map(|(name, address)| format!("--{name} {}", for_shell(listen_address(address)))),
        );
    }
    [&words[..], flags].concat().join(" ")
}

fn issue_command(node: &ShardNode, shared: &BTreeSet<&str>) -> String {
    let own = [&node.peer, &node.client, &node.http].map(|address| host_of(address));
    let (id, mut seen) = (node.id, BTreeSet::new());
    let hosts = own.into_iter().chain(shared.iter().copied());
    let hosts = hosts.filter(|host| seen.insert(*host));
    let hosts = Vec::from_iter(hosts.map(for_shell)).join(" --host ");
    format!("kelp certs issue --ca-dir authority --node {id} --host {hosts} --out n{id}")
}

/// Where a node listens that is reached at `address`. It cannot listen on a name.
fn listen_address(address: &str) -> String {
    match address.rsplit_once(':') {
        Some(("localhost", port)) => format!("127.0.0.1:{port}"),
        Some((_, port)) if address.parse::<SocketAddr>().is_err() => format!("0.0.0.0:{port}"),
        _ => address.to_owned(),
    }
}

/// Whether another of `nodes` is on the machine of `node`. All loopback addresses are one machine.
fn shares_machine(node: &ShardNode, nodes: &[ShardNode]) -> bool {
    fn machine_of(node: &ShardNode) -> &str {
        match host_of(&node.peer) {
            host if host.parse().is_ok_and(|own: IpAddr| own.is_loopback()) => "localhost",
            host => host,
        }
    }
    let mut others = nodes.iter().filter(|other| other.id != node.id);
    others.any(|other| machine_of(other) == machine_of(node))
}

#[cfg(test)]
mod tests;
