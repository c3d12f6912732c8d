//! Executes the actions of a transcript, and returns what the clients see after each.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use kelp_admin::config::quantity::parse_duration;
use kelp_server::testing::local::{CLIENT_PORT, REDIS_PORT, Work, address};

use crate::cluster::Cluster;
use crate::connection::Connection;
use crate::machine::{CLUSTER_PORT, SENTINEL_PORT};
use crate::notation::{commands, fold, matches, text};

/// Replies share a line up to this width.
const LINE_BYTES_MAX: usize = 110;

/// The port of the connections that name none.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum DataPort {
    #[default]
    Redis,
    Client,
}

/// What lasts from one `cluster` action to the next.
#[derive(Default)]
pub(crate) struct Player {
    seed: u64,
    port: DataPort,
    cluster: Option<Cluster>,
    opened_count: u16,
    variables: BTreeMap<String, String>,
    masks: Vec<String>,
    /// The values that `count`, `causes` and `audit` have seen last, by node and name.
    seen: BTreeMap<String, u64>,
}

impl Player {
    pub(crate) fn new(seed: u64, port: DataPort) -> Self {
        Self {
            seed,
            port,
            ..Self::default()
        }
    }

    pub(crate) fn act(&mut self, line: &str) -> Vec<String> {
        let (line, filter) = line.split_once(" | ").unwrap_or((line, ""));
        let (line, variable) = line.split_once(" => ").unwrap_or((line, ""));
        let mut line = line.to_owned();
        for (name, value) in &self.variables {
            line = line.replace(name, value);
        }
        let action = line.trim_end_matches(" &");
        let (first, rest) = action.split_once(' ').unwrap_or((action, ""));
        let words: Vec<_> = action.split(' ').collect();
        if let Some(name) = first.strip_suffix(">>") {
            self.client(name)
                .send_bytes(&commands(rest).concat().concat());
        } else if let Some(name) = first.strip_suffix('>') {
            self.client(name).send(commands(rest));
        } else if let Some(report) = self.report(&words) {
            let lines = report
                .iter()
                .map(|line| self.masked(filtered(line, filter)));
            return lines.map(|line| format!("= {line}")).collect();
        } else {
            self.change_clients(&words)
                .or_else(|| self.change_cluster(&words))
                .or_else(|| self.change_node(&words))
                .expect("the action is known");
        }
        if action != line {
            return Vec::new();
        }
        self.cluster().settle();
        let sender = first.ends_with('>').then(|| first.trim_end_matches('>'));
        self.arrivals(sender, filter, variable)
    }

    fn change_clients(&mut self, words: &[&str]) -> Option<()> {
        match *words {
            ["open", names, node, ref port @ ..] => {
                for name in names.split(',') {
                    self.open(name, number(node), port);
                }
            }
            ["close", name] => {
                let at = self.position(name).expect("it is open");
                self.cluster().clients.remove(at).1.transfer();
            }
            ["half-close", name] => self.client(name).close_sending_side(),
            ["stop-reading", name] => self.client(name).is_reading = false,
            ["read", name] => self.client(name).is_reading = true,
            ["mask", ref pattern @ ..] => self.masks.push(pattern.join(" ")),
            _ => return None,
        }
        Some(())
    }

    fn change_cluster(&mut self, words: &[&str]) -> Option<()> {
        match *words {
            [verb @ ("cluster" | "boot"), count, ref options @ ..] => {
                *self = Self::new(self.seed, self.port);
                self.cluster = Some(Cluster::boot(
                    count.parse().unwrap(),
                    &options.join(" "),
                    self.seed,
                ));
                if verb == "cluster" {
                    self.cluster().ready(1);
                }
            }
            ["wait", time] => self.cluster().wait(parse_duration(time).unwrap()),
            ["heal"] => self.cluster().local.network.heal(),
            ["split", "suspend"] => self.cluster().suspend_split(""),
            ["split", "commit"] => self.cluster().commit_split(""),
            ["split", ref options @ ..] => {
                self.cluster().suspend_split(&options.join(" "));
                self.cluster().commit_split(&options.join(" "));
            }
            _ => return None,
        }
        Some(())
    }

    fn change_node(&mut self, words: &[&str]) -> Option<()> {
        let cluster = self.cluster();
        for node in words.get(1)?.split(',').map(number) {
            let machine = cluster.machine(node);
            let executor = || &machine.process.as_ref().expect("the node runs").executor;
            match (words[0], &words[2..]) {
                ("hold", ["syncs"]) => executor().hold(Work::Syncs),
                ("hold", ["apply"]) => executor().hold(Work::Apply),
                ("hold", ["threads"]) => executor().hold(Work::Blocking),
                ("release", []) => executor().release(),
                ("disk", ["full"]) => machine.is_disk_full.store(true, Ordering::Relaxed),
                ("disk", ["free"]) => machine.is_disk_full.store(false, Ordering::Relaxed),
                ("kill", []) => machine.kill(),
                ("stop", []) => cluster.stop(node),
                ("start", options) => cluster.start(node, &options.join(" ")),
                ("lead", []) => cluster.ready(node),
                ("cut", []) => cluster.local.network.cut(address(node, 0).ip()),
                ("cut", [others]) => {
                    for other in others.split(',').map(number) {
                        let hosts = [node, other].map(|end| address(end, 0).ip());
                        cluster.local.network.cut_between(hosts);
                    }
                }
                ("admin", [json]) => drop(cluster.demand(node, json)),
                _ => return None,
            }
        }
        Some(())
    }

    fn report(&mut self, words: &[&str]) -> Option<Vec<String>> {
        let lines = match *words {
            ["metric", node, start] => {
                let series = self.series(node, start).into_iter();
                series
                    .map(|(name, value)| format!("{name} {value}"))
                    .collect()
            }
            ["count", node, start] => self.increases(node, start),
            ["causes", node] => {
                let start = "kelp_resp_failures_total{status=\"";
                let lines = self.increases(node, start).into_iter();
                lines
                    .map(|line| line[start.len()..].replace("\"}", ""))
                    .collect()
            }
            ["audit", node] => self.new_audit_records(node),
            ["entries", node] => {
                let machine = self.cluster().machine(number(node));
                let index = machine.inspect(|node| node.raft().status().committed);
                let index = index.flatten().expect("the node has a log").get();
                let before = self.seen.insert(format!("{node} entries"), index);
                vec![before.map_or("(counted from here)".to_owned(), |before| {
                    format!("+{}", index - before)
                })]
            }
            ["http", node, path] => {
                let page = self.cluster().page(number(node), path);
                let (head, body) = page.split_once("\r\n\r\n").unwrap();
                let status = head.split(' ').nth(1).unwrap();
                vec![format!("{status} {}", text(body.trim_end().as_bytes()))]
            }
            _ => return None,
        };
        Some(if lines.is_empty() {
            vec!["(none)".to_owned()]
        } else {
            lines
        })
    }

    fn series(&mut self, node: &str, start: &str) -> Vec<(String, u64)> {
        let page = self.cluster().page(number(node), "/metrics");
        let mut series = Vec::new();
        for line in page.lines().filter(|line| line.starts_with(start)) {
            let (name, value) = line.rsplit_once(' ').unwrap();
            series.push((name.to_owned(), value.parse().unwrap()));
        }
        assert!(!series.is_empty(), "no such metric in {page:.200}");
        series
    }

    fn increases(&mut self, node: &str, start: &str) -> Vec<String> {
        let mut lines = Vec::new();
        for (name, value) in self.series(node, start) {
            let before = self
                .seen
                .insert(format!("{node} {name}"), value)
                .unwrap_or(0);
            if value != before {
                lines.push(format!(
                    "{name} {:+}",
                    i128::from(value) - i128::from(before)
                ));
            }
        }
        lines
    }

    fn new_audit_records(&mut self, node: &str) -> Vec<String> {
        let machine = self.cluster().machine(number(node));
        let view = machine.inspect(|node| node.raft().state().view()).unwrap();
        let next = self.seen.entry(format!("{node} audit")).or_default();
        let records = view.audit_records(*next, usize::MAX).unwrap();
        *next = records.last().map_or(*next, |last| last.number + 1);
        records
            .iter()
            .map(|record| format!("{}: {}", record.user, record.command))
            .collect()
    }

    /// The sender's replies come first. Only they are filtered, or stored in `variable`.
    fn arrivals(&mut self, sender: Option<&str>, filter: &str, variable: &str) -> Vec<String> {
        let mut lines = Vec::new();
        for (name, mut connection) in std::mem::take(&mut self.cluster().clients) {
            let is_sender = sender == Some(&name);
            let mut replies = connection.replies();
            if is_sender && !variable.is_empty() {
                let last = replies.last_mut().expect("a reply has arrived");
                let mut words = last
                    .trim_start_matches(['[', ':', '"'])
                    .split([' ', '"', ']']);
                let value = words.next().unwrap().to_owned();
                *last = last.replacen(&value, variable, 1);
                self.variables.insert(variable.to_owned(), value);
            }
            for reply in &mut replies {
                *reply = self.masked(filtered(reply, if is_sender { filter } else { "" }));
            }
            if !connection.input.is_empty() {
                replies.push("(a part of a reply)".to_owned());
            }
            if connection.is_closed {
                replies.push("(closed)".to_owned());
            } else if is_sender && replies.is_empty() {
                replies.push("(nothing yet)".to_owned());
            }
            let at = if is_sender { 0 } else { lines.len() };
            lines.splice(at..at, wrapped(&name, &fold(&replies, "; ")));
            if !connection.is_closed {
                self.cluster().clients.push((name, connection));
            }
        }
        lines
    }

    fn masked(&self, mut line: String) -> String {
        for mask in &self.masks {
            for range in matches(mask, &line).into_iter().rev() {
                line.replace_range(range, mask);
            }
        }
        line
    }

    fn open(&mut self, name: &str, node: u8, kind: &[&str]) {
        assert!(self.position(name).is_none(), "{name} is open already");
        let (port, login) = match *kind {
            [] if self.port == DataPort::Client => (CLIENT_PORT, Some(("", ""))),
            [] => (REDIS_PORT, None),
            ["cluster"] => (CLUSTER_PORT, None),
            ["sentinel"] => (SENTINEL_PORT, None),
            ["client"] => (CLIENT_PORT, Some(("", ""))),
            ["client", user, password] => (CLIENT_PORT, Some((user, password))),
            _ => panic!("unknown port {kind:?}"),
        };
        self.opened_count += 1;
        let own_port = 50_000 + self.opened_count;
        let mut connection = self.cluster().connect(own_port, node, port);
        if let Some((user, password)) = login {
            connection.greet(user, password);
            connection.imitates_redis_port = kind.is_empty();
        }
        self.cluster().clients.push((name.to_owned(), connection));
    }

    /// A name that is not open connects to the Redis port of node 1.
    fn client(&mut self, name: &str) -> &mut Connection {
        if self.position(name).is_none() {
            self.open(name, 1, &[]);
        }
        let at = self.position(name).unwrap();
        &mut self.cluster().clients[at].1
    }

    fn position(&mut self, name: &str) -> Option<usize> {
        self.cluster()
            .clients
            .iter()
            .position(|(own, _)| own == name)
    }

    fn cluster(&mut self) -> &mut Cluster {
        self.cluster
            .as_mut()
            .expect("a transcript begins with `cluster`")
    }
}

fn number(node: &str) -> u8 {
    let number = node
        .strip_prefix('n')
        .and_then(|digits| digits.parse().ok());
    number.expect("a node is named like n1")
}

/// The parts of a reply that match the patterns. An error is never filtered.
fn filtered(reply: &str, patterns: &str) -> String {
    if patterns.is_empty() || reply.starts_with('-') {
        return reply.to_owned();
    }
    let mut ranges: Vec<_> = patterns
        .split(" | ")
        .flat_map(|pattern| matches(pattern, reply))
        .collect();
    ranges.sort_by_key(|range| range.start);
    let parts: Vec<_> = ranges.into_iter().map(|range| &reply[range]).collect();
    if parts.is_empty() {
        "(no match)".to_owned()
    } else {
        parts.join(" .. ")
    }
}

fn wrapped(name: &str, replies: &[String]) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    let mut follows_error = false;
    for reply in replies.iter().map(|reply| reply.trim_end()) {
        match lines.last_mut() {
            Some(line) if !follows_error && line.len() + reply.len() < LINE_BYTES_MAX => {
                line.extend(["; ", reply]);
            }
            _ => lines.push(format!("{name}< {reply}")),
        }
        // The text of an error may have a semicolon, so it ends its line.
        follows_error = reply.starts_with('-');
    }
    lines
}
