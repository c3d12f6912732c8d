//! Compares the manual with the code: commands, flags, defaults, ports, metrics, limits and versions.

use kelp_admin::config::options::OPTIONS;
use kelp_seams::SeededRng;
use kelp_server::observe::metrics;
use kelp_server::replica::features::KNOWN_FEATURES;

use crate::command;
use crate::dev::cluster::{BASE_PORT, RESP_PORT};
use crate::dev::ports;

const CLI: &str = concat!(
    include_str!("../../../../docs/use/cli.md"),
    include_str!("../../../../docs/use/import-export.md"),
    include_str!("../../../../docs/reference/cli.md"),
    include_str!("../../../../docs/reference/import-export.md"),
);
const CONFIGURATION: &str = include_str!("../../../../docs/reference/configuration.md");
const LIMITS: &str = include_str!("../../../../docs/reference/limits.md");
const MONITORING: &str = concat!(
    include_str!("../../../../docs/operations/monitoring.md"),
    include_str!("../../../../docs/reference/monitoring.md"),
);
const UPGRADES: &str = include_str!("../../../../docs/operations/upgrades.md");

fn words(page: &str) -> impl Iterator<Item = &str> {
    page.split(|letter: char| !letter.is_ascii_alphanumeric() && !"-_".contains(letter))
}

fn has_flag(command: &clap::Command, flag: &str) -> bool {
    command
        .get_arguments()
        .any(|argument| argument.get_long() == Some(flag))
        || command.get_subcommands().any(|below| has_flag(below, flag))
}

#[test]
fn every_command_is_in_the_manual_and_every_flag_there_exists() {
    let mut command = command();
    for name in command.get_subcommands().map(clap::Command::get_name) {
        assert!(
            CLI.contains(&format!("kelp {name}")) || CLI.contains(&format!("`{name}")),
            "{name}"
        );
    }
    command.build();
    let flags = CLI
        .lines()
        .chain(CONFIGURATION.lines())
        .filter(|line| !line.starts_with("curl "))
        .flat_map(words)
        .filter_map(|word| word.strip_prefix("--"));
    let unknown: Vec<_> = flags
        .filter(|flag| flag.starts_with(char::is_alphabetic) && !has_flag(&command, flag))
        .collect();
    assert_eq!(unknown, [""; 0]);
}

#[test]
fn every_option_has_a_row_with_its_default() {
    for option in OPTIONS {
        let has_row =
            |default: &str| CONFIGURATION.contains(&format!("| `{}` | {default} |", option.key()));
        let is_listed = match option.default {
            Some(default) => has_row(&format!("`{default}`")),
            None => has_row("none") || has_row("required"),
        };
        assert!(is_listed, "{option:?}");
    }
}

#[test]
fn the_ports_of_a_development_cluster_are_those_of_the_manual() {
    let mut nodes = ports::from_base(BASE_PORT, 3).unwrap();
    ports::add_resp(&mut nodes, RESP_PORT, &SeededRng::new(1)).unwrap();
    for (at, name) in ["| Client", "| Peer", "| HTTP", "| Redis"]
        .iter()
        .enumerate()
    {
        let ports = nodes
            .iter()
            .map(|node| [node.client, node.peer, node.http, node.resp.unwrap()][at].to_string());
        let ports = ports.collect::<Vec<_>>().join(", ");
        assert!(
            CLI.lines()
                .any(|row| row.starts_with(name) && row.contains(&ports)),
            "{name} {ports}"
        );
    }
}

#[test]
fn every_metric_in_the_manual_exists() {
    // A word may be the prefix of several families, or a series of a histogram.
    let exists = |word: &str| {
        metrics::ALL.iter().any(|family| {
            family
                .name
                .starts_with(word.trim_end_matches("_bucket").trim_end_matches("_count"))
        })
    };
    let names = words(MONITORING).filter(|word| word.starts_with("kelp_"));
    // An external label of Prometheus.
    let unknown: Vec<_> = names
        .filter(|name| !exists(name) && *name != "kelp_docs")
        .collect();
    assert_eq!(unknown, [""; 0]);
}

#[test]
fn each_limit_stands_once_and_is_that_of_the_code() {
    const KIB: usize = 1 << 10;
    const MIB: usize = 1 << 20;
    let range_keys_max = kelp_state::TRANSACTION_RANGE_KEYS_MAX as usize;
    let limits = [
        ("Key |", kelp_wire::KEY_BYTES_MAX / KIB),
        ("Value, ", kelp_wire::LARGE_VALUE_BYTES_MAX / MIB),
        (
            "Request on",
            kelp_wire::FrameLimits::LARGE.frame_bytes_max / MIB,
        ),
        ("Operations of a batch", kelp_wire::ITEM_COUNT_MAX),
        ("Keys that one operation", range_keys_max),
        ("Scan page", kelp_wire::SCAN_PAGE_ENTRIES_MAX as usize),
        ("Changes that", kelp_raft::CHANGES_BYTES_MAX / MIB),
        ("Databases on the Redis", kelp_redis::DATABASE_COUNT.into()),
        ("Reply |", kelp_redis::REPLY_BYTES_MAX / MIB),
        ("Users", kelp_state::access::USERS_MAX),
    ];
    let (_, tables) = LIMITS
        .split_once(
            "
## Limits
",
        )
        .unwrap();
    for (item, limit) in limits {
        let start = format!("\n| {item}");
        let (_, row) = tables.split_once(&start).unwrap();
        assert!(!row.contains(&start), "{item} stands twice");
        let number = row
            .split(' ')
            .find(|word| word.starts_with(char::is_numeric));
        assert_eq!(
            number.unwrap().replace(',', ""),
            limit.to_string(),
            "{item}"
        );
    }
}

#[test]
fn the_tables_of_releases_and_features_end_with_those_of_the_code() {
    let last_row = |head: &str| {
        let (_, table) = UPGRADES.split_once(head).unwrap();
        let row = table.lines().take_while(|line| !line.is_empty()).last();
        row.unwrap().split('|').map(str::trim).collect::<Vec<_>>()
    };
    let newest = KNOWN_FEATURES.newest.to_string();
    let expected = [env!("CARGO_PKG_VERSION"), &newest];
    let (release, feature) = (last_row("\n| Release |"), last_row("\n| Version |"));
    assert_eq!([release[1], release[3]], expected);
    assert_eq!([feature[2], feature[1]], expected);
}
