//! The commands and categories of Redis and Valkey that Kelp lacks.
//!
//! The usual rules of a Redis user name some of them, so such a rule is accepted. It is stored too,
//! and holds once a later version has the command. Any other unknown name is refused: a misspelt
//! `-flushal` must not leave FLUSHALL allowed.

const NAMES: &str = "bgrewriteaof bgsave clusterscan commandlog debug failover hotkeys migrate psync \
    replconf replicaof restore-asking save sentinel sflush shutdown slaveof sync trimslots \
    vadd vcard vdim vemb vgetattr vinfo vismember vlinks vrandmember vrange vrem vsetattr vsim \
    arcount ardel ardelrange arget argetrange argrep arinfo arinsert arlastitems arlen armget armset \
    arnext arop arring arscan arseek arset \
    client|import-source config|rewrite latency|graph memory|malloc-stats memory|purge \
    module|load module|loadex module|unload \
    @array @bloom @cms @cuckoo @json @search @tdigest @timeseries @topk";

const CLUSTER_SUBCOMMANDS: &str = "addslots addslotsrange bumpepoch cancelslotmigrations \
    count-failure-reports delslots delslotsrange failover flushslot flushslots forget \
    getslotmigrations links meet migrateslots migration myshardid replicas replicate reset \
    saveconfig set-config-epoch setslot slaves slot-stats syncslots";

/// The starts of the commands of the modules that come with Redis 8.
const MODULES: &str = "bf. cf. cms. ft. json. tdigest. topk. ts.";

/// Whether `name`, in lower case and without a sign, is such a command, subcommand or category.
pub(super) fn is_absent(name: &str) -> bool {
    let lists = |list: &str, name: &str| list.split(' ').any(|listed| listed == name);
    lists(NAMES, name)
        || MODULES.split(' ').any(|module| name.starts_with(module))
        || match name.split_once('|') {
            Some(("cluster", child)) => lists(CLUSTER_SUBCOMMANDS, child),
            Some((parent, _)) => lists(NAMES, parent),
            None => false,
        }
}
