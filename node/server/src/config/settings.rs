//! Typed, checked options of a node. [`NodeSettings::check`] lists every problem, not only the
//! first.

use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use kelp_admin::config::layers::Merged;
use kelp_admin::config::members::MemberSettings;
use kelp_admin::logs::LogFormat;
use kelp_raft::SyncMode;
use kelp_state::KnownFeatures;

use super::memory;
use crate::node::{RespOrder, RespOutage, TelemetryMode};
use crate::security::tls::CertificateFiles;
pub use backups::{BackupSettings, parse_backup_keep};
pub use redis_ports::RedisSettings;
use values::ValueReader;

mod backups;
mod certificates;
mod features;
mod http_names;
mod inherited;
mod redis_ports;
mod relations;
mod values;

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
    /// The listener that answers `/livez` and `/readyz` without a certificate, if one is asked for.
    pub health: Option<SocketAddr>,
    /// The listener for clients of Redis Cluster.
    pub resp_cluster: Option<SocketAddr>,
    /// The feature versions that the node offers.
    pub features: KnownFeatures,
    /// Whether the feature version rises only by `kelp upgrade finish`.
    pub holds_upgrade: bool,
    /// What Redis clients see while the cluster stalls.
    pub resp_outage: RespOutage,
    /// The order of a Redis client's commands for different shards.
    pub resp_order: RespOrder,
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
    /// How Redis clients find the node.
    pub redis: RedisSettings,
    /// The backups that the cluster takes itself.
    pub backups: Option<BackupSettings>,
    /// What is accepted, but probably not meant as it is taken.
    pub warnings: Vec<String>,
    /// The names and texts of the options that new nodes should have too.
    pub inherited: Vec<(String, String)>,
}

/// The lowest rate of a scrub: below it, a gigabyte would take more than four hours.
const SCRUB_RATE_MIN: u64 = 64 << 10;
/// The lowest rate of snapshots: below it, nodes with much data would hardly ever catch up.
const SNAPSHOT_RATE_MIN: u64 = 1 << 20;

const OUTAGE_MODES: [(&str, RespOutage); 2] = [
    ("errors", RespOutage::Errors),
    ("reconnect", RespOutage::Reconnect),
];

const ORDERS: [(&str, RespOrder); 2] = [
    ("connection", RespOrder::Connection),
    ("slot", RespOrder::Slot),
];
const TELEMETRY_MODES: [(&str, TelemetryMode); 3] = [
    ("off", TelemetryMode::Off),
    ("local", TelemetryMode::Local),
    ("any", TelemetryMode::Any),
];
const LOG_FORMATS: [(&str, LogFormat); 2] = [("text", LogFormat::Human), ("json", LogFormat::Json)];

impl NodeSettings {
    /// Turns merged text into settings.
    ///
    /// # Errors
    /// Every problem found, each naming its option.
    pub fn check(merged: &Merged) -> Result<Self, Problems> {
        let mut values = ValueReader::new(merged);
        let settings = Self::read(&mut values);
        if let Some(settings) = &settings {
            relations::check_addresses(&mut values, settings);
            relations::check_timing(&mut values, settings);
        }
        let problems = values.into_problems();
        match settings {
            Some(settings) if problems.is_empty() => Ok(settings),
            _ => Err(Problems(problems)),
        }
    }

    /// Reads all options before giving up, so that every problem is seen.
    fn read(values: &mut ValueReader<'_>) -> Option<Self> {
        let directory = values.required("dir", "the data directory, as in --dir /var/lib/kelp");
        let certificates = certificates::read(values);
        let client = values.address("client");
        let peer = values.address("peer");
        let http = values.address("http");
        let health = values.text("health").is_some();
        let health = health.then(|| values.address("health"));
        let resp = values
            .text("resp")
            .is_some()
            .then(|| values.address("resp"));
        let resp_cluster = values.address("resp-cluster");
        let resp_outage = values.choice("resp-outage", &OUTAGE_MODES);
        let resp_order = values.choice("resp-order", &ORDERS);
        let name = values.name();
        let members = values.members();
        let has_join = values.text("join").is_some();
        let seeds = members.iter().filter(|_| has_join);
        let seeds = seeds.map(|member| member.peer.clone()).collect();
        let heartbeat = values.duration("heartbeat");
        let election_min = values.duration("election-min");
        let election_max = values.duration("election-max");
        let telemetry = values.choice("telemetry", &TELEMETRY_MODES);
        let stop_grace = values.duration("stop-grace");
        let disk_free = values.disk_free();
        let scrub_interval = values.scrub_interval();
        let scrub_rate = values.rate("scrub-rate", SCRUB_RATE_MIN);
        let snapshot_rate = values.rate("snapshot-rate", SNAPSHOT_RATE_MIN);
        let insecure = values.switch("insecure");
        let log = values.log_filter();
        let log_format = values.choice("log-format", &LOG_FORMATS);
        let sync = values.parse("sync", str::parse::<SyncMode>);
        let workers = values.workers();
        let (auth, max_clients) = (values.switch("auth"), values.max_clients());
        let features = features::read(values);
        let holds_upgrade = values.switch("hold-upgrade");
        let http_names = http_names::read(values);
        let (redis, backups) = (redis_ports::read(values), backups::read(values));
        let memory = values.parse("memory", memory::parse).flatten();
        Some(Self {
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
            resp_cluster,
            features: features?,
            holds_upgrade: holds_upgrade?,
            resp_outage: resp_outage?,
            resp_order: resp_order?,
            sync: sync?,
            workers,
            certificates: certificates?,
            auth: auth?,
            max_clients: max_clients?,
            memory,
            http_names,
            redis,
            backups,
            warnings: values.warnings(),
            inherited: inherited::read(values),
            health: match health {
                Some(address) => Some(address?),
                None => None,
            },
        })
    }

    /// Whether a listener allows plaintext: on loopback, or with `--insecure`.
    pub fn allows_plaintext(&self, listener: SocketAddr) -> bool {
        self.insecure || listener.ip().is_loopback()
    }

    /// Whether this node listens on the addresses of `member`.
    pub(crate) fn listens_as(&self, member: &MemberSettings) -> bool {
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

#[cfg(test)]
mod tests;
