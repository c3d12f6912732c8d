//! The table of all options of a node.

/// The kind of value that an option takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    /// One value.
    Single,
    /// Yes or no: a flag without a value, `true` or `false` elsewhere.
    Switch,
    /// Several values, separated by this character; an array in the TOML file.
    List(char),
}

/// One option: its names, its help, its default.
#[derive(Debug)]
pub struct OptionSpec {
    /// The flag without its dashes, like `election-min`.
    pub name: &'static str,
    /// The value's placeholder in help texts.
    pub value: &'static str,
    /// The help text, written for new users.
    pub help: &'static str,
    /// The default value.
    pub default: Option<&'static str>,
    /// How many values, of what kind.
    pub shape: Shape,
}

impl OptionSpec {
    /// The environment variable, like `KELP_ELECTION_MIN`.
    pub fn variable(&self) -> String {
        format!("KELP_{}", self.name.to_uppercase().replace('-', "_"))
    }

    /// The key in the TOML file, like `election_min`.
    pub fn key(&self) -> String {
        self.name.replace('-', "_")
    }

    /// The option that `name` (a flag without dashes) stands for.
    pub fn find(name: &str) -> Option<&'static Self> {
        OPTIONS.iter().find(|spec| spec.name == name)
    }
}

/// Every option of a node, in the order in which `config show` prints them.
pub const OPTIONS: &[OptionSpec] = &[
    OptionSpec {
        name: "dir",
        value: "DIR",
        help: "Data directory of this node; created if absent, used by one process at a time",
        default: None,
        shape: Shape::Single,
    },
    OptionSpec {
        name: "certs",
        value: "DIR",
        help: "This node's certificate bundle from `kelp certs issue`; it sets the node id and \
               cluster id",
        default: None,
        shape: Shape::Single,
    },
    OptionSpec {
        name: "client-certs",
        value: "DIR",
        help: "Bundle of an outside CA for the client, Redis and HTTP ports: their certificate \
               (tls.crt, tls.key), the CAs of clients (ca.crt), or both",
        default: None,
        shape: Shape::Single,
    },
    OptionSpec {
        name: "renew-certs",
        value: "BOOL",
        help: "Renew this node's certificate 30 days before it expires, and write it to --certs; \
               a member with --renewal-ca signs it",
        default: Some("false"),
        shape: Shape::Switch,
    },
    OptionSpec {
        name: "renewal-ca",
        value: "DIR",
        help: "Sign the renewals of members with the CA in this directory, from `kelp certs init \
               --beside`",
        default: None,
        shape: Shape::Single,
    },
    OptionSpec {
        name: "name",
        value: "NAME",
        help: "Name of this node; must match its name in the member list",
        default: None,
        shape: Shape::Single,
    },
    OptionSpec {
        name: "join",
        value: "[NAME=]PEER,...",
        help: "Peer addresses. For a new cluster, list all initial members in the same order on \
               every node: they get ids 1, 2, ... and default names n1, n2, ... Their client port \
               is the peer port - 1, their HTTP port the peer port + 1. Listing only this node \
               creates a single-node cluster. After `kelp member add`, list any existing members",
        default: None,
        shape: Shape::List(','),
    },
    OptionSpec {
        name: "member",
        value: "id=N,peer=ADDR,...",
        help: "One initial member: \
               id=1,peer=HOST:PORT[,name=NAME][,client=HOST:PORT][,http=HOST:PORT]; repeat for \
               each, instead of --join",
        default: None,
        shape: Shape::List(';'),
    },
    OptionSpec {
        name: "client",
        value: "ADDR",
        help: "Address for clients; requires TLS except on loopback",
        default: Some("127.0.0.1:4800"),
        shape: Shape::Single,
    },
    OptionSpec {
        name: "peer",
        value: "ADDR",
        help: "Address for the other nodes (always mutual TLS)",
        default: Some("127.0.0.1:4801"),
        shape: Shape::Single,
    },
    OptionSpec {
        name: "http",
        value: "ADDR",
        help: "Address for the console, /metrics, /livez and /readyz; all but the last two require \
               TLS except on loopback",
        default: Some("127.0.0.1:4802"),
        shape: Shape::Single,
    },
    OptionSpec {
        name: "http-name",
        value: "HOST,...",
        help: "Further names or addresses by which browsers reach the console, such as that of a \
               proxy or of a container's host",
        default: None,
        shape: Shape::List(','),
    },
    OptionSpec {
        name: "health",
        value: "ADDR",
        help: "Plaintext address for /livez and /readyz only, for a kubelet or load balancer \
               without a certificate. Disabled by default; usually 0.0.0.0:4799",
        default: None,
        shape: Shape::Single,
    },
    OptionSpec {
        name: "resp",
        value: "ADDR",
        help: "Address for Redis clients; requires TLS except on loopback. Disabled by default; \
               usually 127.0.0.1:6379",
        default: None,
        shape: Shape::Single,
    },
    OptionSpec {
        name: "resp-cluster",
        value: "ADDR",
        help: "Address for Redis Cluster clients, with the TLS rules of --resp. Disabled by default",
        default: None,
        shape: Shape::Single,
    },
    OptionSpec {
        name: "resp-sentinel",
        value: "ADDR",
        help: "Address for Redis Sentinel clients, with the TLS rules of --resp. Disabled by \
               default; usually 127.0.0.1:26379",
        default: None,
        shape: Shape::Single,
    },
    OptionSpec {
        name: "resp-socket",
        value: "PATH",
        help: "Unix socket for Redis clients on this host, open to the user and the group of \
               the node. Disabled by default",
        default: None,
        shape: Shape::Single,
    },
    OptionSpec {
        name: "resp-announce",
        value: "HOST:PORT",
        help: "Address to which Sentinel sends clients, if it is not that of --resp, as behind \
               port mapping",
        default: None,
        shape: Shape::Single,
    },
    OptionSpec {
        name: "resp-cluster-announce",
        value: "HOST:PORT",
        help: "Address to which cluster mode sends clients, if it is not that of --resp-cluster",
        default: None,
        shape: Shape::Single,
    },
    OptionSpec {
        name: "resp-sentinel-announce",
        value: "HOST:PORT",
        help: "Address at which other nodes list this Sentinel, if it is not that of \
               --resp-sentinel",
        default: None,
        shape: Shape::Single,
    },
    OptionSpec {
        name: "sentinel-names",
        value: "NAME,...",
        help: "Master names that SENTINEL MASTERS lists, which redis-py and Celery need; other \
               clients may use any name",
        default: Some("mymaster"),
        shape: Shape::List(','),
    },
    OptionSpec {
        name: "resp-outage",
        value: "MODE",
        help: "What Redis clients see while the cluster stalls: reconnect (a wait, LOADING or a \
               closed connection, as on Redis) or errors (a reply within 2.5 s)",
        default: Some("reconnect"),
        shape: Shape::Single,
    },
    OptionSpec {
        name: "resp-order",
        value: "SCOPE",
        help: "Where a Redis pipeline keeps its order with several shards: connection (all of it) or \
               slot (the shards work side by side, which is much faster)",
        default: Some("connection"),
        shape: Shape::Single,
    },
    OptionSpec {
        name: "insecure",
        value: "BOOL",
        help: "Allow plaintext on addresses that other hosts can reach; without a login until \
               authentication is on",
        default: Some("false"),
        shape: Shape::Switch,
    },
    OptionSpec {
        name: "auth",
        value: "BOOL",
        help: "Demand a login from the first start, as after `kelp auth enable`. No effect on a \
               cluster that has ever turned authentication on",
        default: Some("false"),
        shape: Shape::Switch,
    },
    OptionSpec {
        name: "max-clients",
        value: "COUNT",
        help: "Maximum connections on the client port and the Redis ports together; fewer if the \
               limit of open files is too low",
        default: Some("10000"),
        shape: Shape::Single,
    },
    OptionSpec {
        name: "memory",
        value: "BYTES",
        help: "Ceiling for the memory of the process, best 512MiB or more; auto is nine tenths of \
               the cgroup's limit, or without one a quarter of the machine",
        default: Some("auto"),
        shape: Shape::Single,
    },
    OptionSpec {
        name: "heartbeat",
        value: "DURATION",
        help: "The leader's heartbeat interval; use the same value on all nodes",
        default: Some("100ms"),
        shape: Shape::Single,
    },
    OptionSpec {
        name: "election-min",
        value: "DURATION",
        help: "Minimum election timeout; at least twice --heartbeat",
        default: Some("250ms"),
        shape: Shape::Single,
    },
    OptionSpec {
        name: "election-max",
        value: "DURATION",
        help: "Maximum election timeout; on slow disks or networks, raise it together with \
               --election-min and --heartbeat",
        default: Some("500ms"),
        shape: Shape::Single,
    },
    OptionSpec {
        name: "sync",
        value: "MODE",
        help: "When writes are synced to disk: always (before the reply), everysec or no. The last \
               two need a cluster of one node, and lose recent writes if the machine fails",
        default: Some("always"),
        shape: Shape::Single,
    },
    OptionSpec {
        name: "workers",
        value: "COUNT",
        help: "Threads that serve clients and peers; auto is the number of cores minus one. Use \
               fewer if nodes share a machine",
        default: Some("auto"),
        shape: Shape::Single,
    },
    OptionSpec {
        name: "telemetry",
        value: "FROM",
        help: "Accept telemetry datagrams on the peer port and show them in /metrics: off, local \
               (from this machine only) or any",
        default: Some("off"),
        shape: Shape::Single,
    },
    OptionSpec {
        name: "stop-grace",
        value: "DURATION",
        help: "How long a stopping node may take to transfer leadership and finish requests",
        default: Some("5s"),
        shape: Shape::Single,
    },
    OptionSpec {
        name: "feature-version-max",
        value: "VERSION",
        help: "Keep the cluster at or below this feature version, so that an upgrade can be undone",
        default: Some("newest"),
        shape: Shape::Single,
    },
    OptionSpec {
        name: "hold-upgrade",
        value: "BOOL",
        help: "Keep the feature version that the cluster has until `kelp upgrade finish`, so \
               that every node can return to the previous release",
        default: Some("false"),
        shape: Shape::Switch,
    },
    OptionSpec {
        name: "backup-to",
        value: "TARGET",
        help: "Where the leader keeps backups and an archive of the log: s3://BUCKET/PREFIX, or \
               a directory that all nodes share",
        default: None,
        shape: Shape::Single,
    },
    OptionSpec {
        name: "backup-every",
        value: "DURATION",
        help: "Time between two backups to --backup-to",
        default: Some("6h"),
        shape: Shape::Single,
    },
    OptionSpec {
        name: "backup-keep",
        value: "COUNT",
        help: "How many backups are kept there. Any moment since the oldest can be restored",
        default: Some("28"),
        shape: Shape::Single,
    },
    OptionSpec {
        name: "disk-free",
        value: "BYTES",
        help: "Refuse writes that add data when free disk space is below this, so that deletes \
               still work; off disables the check",
        default: Some("256MiB"),
        shape: Shape::Single,
    },
    OptionSpec {
        name: "scrub-interval",
        value: "DURATION",
        help: "Time between the starts of two scrubs, which read all files to detect corruption; \
               off disables them",
        default: Some("24h"),
        shape: Shape::Single,
    },
    OptionSpec {
        name: "scrub-rate",
        value: "BYTES",
        help: "Maximum bytes per second that a scrub reads",
        default: Some("16MiB"),
        shape: Shape::Single,
    },
    OptionSpec {
        name: "snapshot-rate",
        value: "BYTES",
        help: "Maximum bytes per second for sending snapshots, to all nodes combined",
        default: Some("64MiB"),
        shape: Shape::Single,
    },
    OptionSpec {
        name: "log",
        value: "FILTER",
        help: "Level of the log on standard error: error, warn, info, debug, trace, or a filter \
               like info,kelp_raft=debug",
        default: Some("info"),
        shape: Shape::Single,
    },
    OptionSpec {
        name: "log-format",
        value: "FORMAT",
        help: "Log format: text or json",
        default: Some("text"),
        shape: Shape::Single,
    },
];

#[cfg(test)]
mod tests;
