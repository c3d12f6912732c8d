//! Typed, checked options of a node. [`StartSettings::check`] lists every problem, not only the
//! first.

use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use kelp_raft::{KnownFeatures, SyncMode};

use super::layers::Merged;
use super::members::{self, MemberSettings};
use super::quantity::{parse_bytes, parse_duration};
use crate::node::{RespOutage, TelemetryMode};
use crate::observe::logs::{self, LogFormat};
use crate::security::tls::CertificateFiles;

mod certificates;
mod features;
mod http_names;
mod relations;

/// One configuration error.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// The option, as a flag without dashes.
    pub option: &'static str,
    /// The error and how to fix it.
    pub message: String,
}

impl fmt::Display for Problem {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}: {}", self.option, self.message)
    }
}

/// All errors in a configuration.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", .0.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "))]
pub struct Problems(pub Vec<Problem>);

/// The checked options of one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeSettings {
    /// The data directory.
    pub directory: PathBuf,
    /// The certificate bundle.
    pub certs: PathBuf,
    /// The name that the list of members must have for this node, if one was given.
    pub name: Option<String>,
    /// The listener for clients.
    pub client: SocketAddr,
    /// The listener for peers.
    pub peer: SocketAddr,
    /// The listener for HTTP.
    pub http: SocketAddr,
    /// The listener for the Redis protocol, if one is asked for.
    pub resp: Option<SocketAddr>,
    /// The initial members; empty if none were given.
    pub members: Vec<MemberSettings>,
    /// The peer addresses of `--join`, which may also be those of a running cluster.
    pub seeds: Vec<String>,
    /// Plaintext on addresses that other hosts can reach is allowed.
    pub insecure: bool,
    /// The leader's heartbeat interval.
    pub heartbeat: Duration,
    /// Shortest election timeout.
    pub election_min: Duration,
    /// Longest election timeout.
    pub election_max: Duration,
    /// The sources from which telemetry is accepted.
    pub telemetry: TelemetryMode,
    /// Time for a graceful stop.
    pub stop_grace: Duration,
    /// Writes that add data are refused below this many free bytes; 0 disables the check.
    pub disk_free: u64,
    /// The interval between scrubs; `None` disables them.
    pub scrub_interval: Option<Duration>,
    /// The scrub's read rate, in bytes per second.
    pub scrub_rate: u64,
    /// The snapshot send rate, in bytes per second.
    pub snapshot_rate: u64,
    /// The log filter.
    pub log: String,
    /// The log format.
    pub log_format: LogFormat,
}

/// The checked options of a process that runs a node.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StartSettings {
    /// The node's settings.
    pub node: NodeSettings,
    /// The listener that answers `/livez` and `/readyz` without a certificate, if one is asked for.
    pub health: Option<SocketAddr>,
    /// The listener for clients of Redis Cluster.
    pub resp_cluster: Option<SocketAddr>,
    /// The feature versions that the node offers.
    pub features: KnownFeatures,
    /// What Redis clients see while the cluster stalls.
    pub resp_outage: RespOutage,
    /// The sync mode at the start.
    pub sync: SyncMode,
    /// The number of worker threads; `None` derives it from the cores.
    pub workers: Option<usize>,
    /// The node's bundle again, with the other certificate options.
    pub certificates: CertificateFiles,
    /// Whether the node demands a login from its first start.
    pub auth: bool,
    /// The most client connections.
    pub max_clients: usize,
    /// The memory ceiling in bytes; `None` derives it from the cgroup or the machine.
    pub memory: Option<u64>,
    /// Further hosts by which browsers reach the HTTP port.
    pub http_names: Vec<String>,
}

/// The shortest scrub interval: below it, a node would do little else.
const SCRUB_INTERVAL_MIN: Duration = Duration::from_secs(1);
/// The smallest disk reserve: a flush and a compaction need this much to reclaim space.
const DISK_FREE_MIN: u64 = 32 << 20;
/// The lowest rate of a scrub: below it, a gigabyte would take more than four hours.
const SCRUB_RATE_MIN: u64 = 64 << 10;
/// The lowest rate of snapshots: below it, nodes with much data would hardly ever catch up.
const SNAPSHOT_RATE_MIN: u64 = 1 << 20;

/// The most worker threads: above the core count of any machine.
const WORKERS_MAX: usize = 1_024;
/// The most client connections: about what Linux allows a process as open files.
const CLIENTS_MAX: usize = 1_000_000;

impl StartSettings {
    /// Turns merged text into settings.
    ///
    /// # Errors
    /// Every problem found, each naming its option.
    pub fn check(merged: &Merged) -> Result<Self, Problems> {
        let mut reader = Reader {
            merged,
            problems: Vec::new(),
        };
        let settings = reader.settings();
        if let Some(settings) = &settings {
            reader.check_addresses(settings);
            reader.check_timing(&settings.node);
        }
        match settings {
            Some(settings) if reader.problems.is_empty() => Ok(settings),
            _ => Err(Problems(reader.problems)),
        }
    }
}

impl NodeSettings {
    /// Turns merged text into the settings of a node; those of its process are checked as well.
    ///
    /// # Errors
    /// Every problem found, each naming its option.
    pub fn check(merged: &Merged) -> Result<Self, Problems> {
        StartSettings::check(merged).map(|settings| settings.node)
    }

    /// Whether a listener allows plaintext: on loopback, or with `--insecure`.
    pub fn allows_plaintext(&self, listener: SocketAddr) -> bool {
        self.insecure || listener.ip().is_loopback()
    }

    /// Whether this node listens on the addresses of `member`.
    pub fn listens_as(&self, member: &MemberSettings) -> bool {
        member
            .differences(self.client, self.peer, self.http)
            .is_empty()
    }

    /// The differences between this node's entry in the member list and its own options.
    pub fn differences(&self, own: &MemberSettings) -> Vec<String> {
        let mut differences = own.differences(self.client, self.peer, self.http);
        if let Some(name) = self.name.as_ref().filter(|name| **name != own.name) {
            differences.push(format!("name {} but --name {name}", own.name));
        }
        differences
    }
}

/// Reads options one by one and collects what is wrong.
struct Reader<'a> {
    merged: &'a Merged,
    problems: Vec<Problem>,
}

impl Reader<'_> {
    /// Reads all options before giving up, so that every problem is seen.
    fn settings(&mut self) -> Option<StartSettings> {
        let directory = self.required("dir", "the data directory, as in --dir /var/lib/kelp");
        let certificates = self.certificates();
        let client = self.address("client");
        let peer = self.address("peer");
        let http = self.address("http");
        let health = self.text("health").is_some();
        let health = health.then(|| self.address("health"));
        let resp = self.text("resp").is_some().then(|| self.address("resp"));
        let resp_cluster = self.address("resp-cluster");
        let resp_outage = self.resp_outage();
        let name = self.name();
        let members = self.members();
        let has_join = self.text("join").is_some();
        let seeds = members.iter().filter(|_| has_join);
        let seeds = seeds.map(|member| member.peer.clone()).collect();
        let heartbeat = self.duration("heartbeat");
        let election_min = self.duration("election-min");
        let election_max = self.duration("election-max");
        let telemetry = self.telemetry();
        let stop_grace = self.duration("stop-grace");
        let disk_free = self.disk_free();
        let scrub_interval = self.scrub_interval();
        let scrub_rate = self.rate("scrub-rate", SCRUB_RATE_MIN);
        let snapshot_rate = self.rate("snapshot-rate", SNAPSHOT_RATE_MIN);
        let insecure = self.switch("insecure");
        let log = self.log_filter();
        let log_format = self.log_format();
        let (sync, workers) = (self.sync(), self.workers());
        let (auth, max_clients) = (self.switch("auth"), self.max_clients());
        let features = self.features(auth == Some(true));
        let (http_names, memory) = (self.http_names(), self.memory());
        let node = NodeSettings {
            directory: directory?.into(),
            certs: certificates.as_ref()?.certs.clone(),
            name,
            client: client?,
            peer: peer?,
            http: http?,
            resp: match resp {
                Some(address) => Some(address?),
                None => None,
            },
            members,
            seeds,
            insecure: insecure?,
            heartbeat: heartbeat?,
            election_min: election_min?,
            election_max: election_max?,
            telemetry: telemetry?,
            stop_grace: stop_grace?,
            disk_free: disk_free?,
            scrub_interval: scrub_interval?,
            scrub_rate: scrub_rate?,
            snapshot_rate: snapshot_rate?,
            log: log?,
            log_format: log_format?,
        };
        Some(StartSettings {
            node,
            resp_cluster,
            features: features?,
            resp_outage: resp_outage?,
            sync: sync?,
            workers,
            certificates: certificates?,
            auth: auth?,
            max_clients: max_clients?,
            memory,
            http_names,
            health: match health {
                Some(address) => Some(address?),
                None => None,
            },
        })
    }

    fn problem(&mut self, option: &'static str, message: impl Into<String>) {
        self.problems.push(Problem {
            option,
            message: message.into(),
        });
    }

    fn text(&self, option: &str) -> Option<&str> {
        self.merged.get(option).map(|value| value.text.as_str())
    }

    fn required(&mut self, option: &'static str, what: &str) -> Option<String> {
        let text = self.text(option).filter(|text| !text.is_empty());
        if let Some(text) = text {
            return Some(text.to_owned());
        }
        self.problem(option, format!("not set: give {what}"));
        None
    }

    fn address(&mut self, option: &'static str) -> Option<SocketAddr> {
        let text = self.text(option)?.replace("localhost:", "127.0.0.1:");
        if let Ok(address) = text.parse() {
            return Some(address);
        }
        self.problem(
            option,
            format!("'{text}' is not IP:PORT, as in 127.0.0.1:4800 or 0.0.0.0:4800"),
        );
        None
    }

    fn duration(&mut self, option: &'static str) -> Option<Duration> {
        match parse_duration(self.text(option)?) {
            Ok(duration) => Some(duration),
            Err(error) => {
                self.problem(option, error.to_string());
                None
            }
        }
    }

    /// `None` if invalid; `Some(None)` for `off`.
    #[expect(
        clippy::option_option,
        reason = "whether it is known, and whether it ever comes"
    )]
    fn scrub_interval(&mut self) -> Option<Option<Duration>> {
        if self.text("scrub-interval")? == "off" {
            return Some(None);
        }
        let interval = self.duration("scrub-interval")?;
        if interval < SCRUB_INTERVAL_MIN {
            let message = format!("less than {SCRUB_INTERVAL_MIN:?}; off for never");
            self.problem("scrub-interval", message);
        }
        Some(Some(interval))
    }

    /// 0 for `off`.
    fn disk_free(&mut self) -> Option<u64> {
        let text = self.text("disk-free")?;
        if text == "off" {
            return Some(0);
        }
        match parse_bytes(text) {
            Ok(bytes) if bytes >= DISK_FREE_MIN => Some(bytes),
            Ok(_) => {
                let message = format!("less than {} MiB; off for never", DISK_FREE_MIN >> 20);
                self.problem("disk-free", message);
                None
            }
            Err(error) => {
                self.problem("disk-free", error.to_string());
                None
            }
        }
    }

    fn rate(&mut self, option: &'static str, min: u64) -> Option<u64> {
        match parse_bytes(self.text(option)?) {
            Ok(rate) if rate >= min => Some(rate),
            Ok(_) => {
                let message = format!("less than {} KiB a second", min >> 10);
                self.problem(option, message);
                None
            }
            Err(error) => {
                self.problem(option, error.to_string());
                None
            }
        }
    }

    fn switch(&mut self, option: &'static str) -> Option<bool> {
        match self.text(option)? {
            "true" | "1" | "yes" => Some(true),
            "false" | "0" | "no" => Some(false),
            other => {
                let message = format!("'{other}' is neither true nor false");
                self.problem(option, message);
                None
            }
        }
    }

    fn resp_outage(&mut self) -> Option<RespOutage> {
        match self.text("resp-outage")? {
            "errors" => Some(RespOutage::Errors),
            "reconnect" => Some(RespOutage::Reconnect),
            other => {
                let message = format!("'{other}' is neither errors nor reconnect");
                self.problem("resp-outage", message);
                None
            }
        }
    }

    fn sync(&mut self) -> Option<SyncMode> {
        let mode = self.text("sync")?.parse::<SyncMode>();
        mode.map_err(|error| self.problem("sync", error.to_string()))
            .ok()
    }

    fn workers(&mut self) -> Option<usize> {
        let text = self.text("workers").filter(|text| *text != "auto")?;
        let count = text
            .parse()
            .ok()
            .filter(|count| (1..=WORKERS_MAX).contains(count));
        if count.is_none() {
            let message = format!("'{text}' is neither auto nor a number from 1 to {WORKERS_MAX}");
            self.problem("workers", message);
        }
        count
    }

    fn max_clients(&mut self) -> Option<usize> {
        let text = self.text("max-clients")?;
        let count = text.parse().ok();
        let count = count.filter(|count| (1..=CLIENTS_MAX).contains(count));
        if count.is_none() {
            let message = format!("'{text}' is not a number from 1 to {CLIENTS_MAX}");
            self.problem("max-clients", message);
        }
        count
    }

    fn memory(&mut self) -> Option<u64> {
        let bytes = super::memory::parse(self.text("memory")?);
        bytes.map_err(|text| self.problem("memory", text)).ok()?
    }

    fn log_filter(&mut self) -> Option<String> {
        let text = self.text("log")?.to_owned();
        match logs::check_filter(&text) {
            Ok(()) => Some(text),
            Err(error) => {
                self.problem("log", error.to_string());
                None
            }
        }
    }

    fn telemetry(&mut self) -> Option<TelemetryMode> {
        match self.text("telemetry")? {
            "off" => Some(TelemetryMode::Off),
            "local" => Some(TelemetryMode::Local),
            "any" => Some(TelemetryMode::Any),
            other => {
                let message = format!("'{other}' is neither off, local nor any");
                self.problem("telemetry", message);
                None
            }
        }
    }

    fn log_format(&mut self) -> Option<LogFormat> {
        match self.text("log-format")? {
            "text" => Some(LogFormat::Human),
            "json" => Some(LogFormat::Json),
            other => {
                let message = format!("'{other}' is neither text nor json");
                self.problem("log-format", message);
                None
            }
        }
    }

    fn members(&mut self) -> Vec<MemberSettings> {
        let join = self.items("join", ',');
        let full = self.items("member", ';');
        if !join.is_empty() && !full.is_empty() {
            self.problem("member", "given together with join: use one of the two");
            return Vec::new();
        }
        let option = if full.is_empty() { "join" } else { "member" };
        let parsed = (1_u16..)
            .zip(&join)
            .map(|(position, text)| MemberSettings::of_join(position, text))
            .chain(full.iter().map(|text| MemberSettings::of_text(text)));
        let mut members = Vec::new();
        for member in parsed {
            match member {
                Ok(member) => members.push(member),
                Err(message) => self.problem(option, message),
            }
        }
        for message in members::problems_between(&members) {
            self.problem(option, message);
        }
        members
    }

    fn name(&mut self) -> Option<String> {
        let name = self.text("name")?.to_owned();
        match members::check_name(&name) {
            Ok(()) => Some(name),
            Err(message) => {
                self.problem("name", message);
                None
            }
        }
    }

    fn items(&self, option: &str, separator: char) -> Vec<String> {
        self.text(option)
            .unwrap_or_default()
            .split(separator)
            .map(str::trim)
            .filter(|item| !item.is_empty())
            .map(ToOwned::to_owned)
            .collect()
    }
}

#[cfg(test)]
mod tests;
