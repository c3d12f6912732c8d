//! Turns what an export lacks into its exit code, and names the command that keeps it.

use kelp_command::words::counted;
use kelp_command::{Exit, Failure, terminal};
use kelp_redis::rdb::{Dialect, RdbTotals};

use super::FileKind;

const AS_JSONL: &str = "`kelp export --format jsonl` keeps";

/// What tsv cannot hold.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Omitted {
    pub(super) ttls: u64,
    pub(super) collections: u64,
    pub(super) long_strings: u64,
    pub(super) functions: u64,
    pub(super) in_other_databases: u64,
}

/// Fails unless the output has all of its selection.
pub(super) fn conclude(
    kind: FileKind,
    totals: RdbTotals,
    omitted: Omitted,
) -> Result<Exit, Failure> {
    let mut losses = Vec::from_iter(of_tsv(omitted));
    losses.extend(of_node(totals));
    if let FileKind::Rdb(dialect) = kind
        && totals.has_version_specific_stream
        && let Some(servers) = unable_servers(dialect.unwrap_or_default())
    {
        let text = format!("a stream has a string of 16,378 or 2,097,146 bytes, so {servers}");
        match dialect {
            Some(_) => terminal::message(text),
            None => losses.push(format!("{text}; for the others, give --rdb-for redis-7.2")),
        }
    }
    if losses.is_empty() {
        return Ok(Exit::Done);
    }
    Err(Failure::negative(losses.join("; ")))
}

fn of_tsv(omitted: Omitted) -> Option<String> {
    let kinds = [
        (omitted.ttls, "TTL", "ttls"),
        (omitted.collections, "collection", "collections"),
        (omitted.long_strings, "long string", "long-strings"),
        (omitted.functions, "function", "functions"),
    ];
    let lost = kinds.into_iter().filter(|(count, ..)| *count > 0);
    let (mut names, words): (Vec<_>, Vec<_>) = lost
        .map(|(count, name, word)| (counted(count, name), word))
        .unzip();
    let mut flags = Vec::new();
    if !words.is_empty() {
        flags.push(format!("--without {}", words.join(",")));
    }
    if omitted.in_other_databases > 0 {
        let keys = counted(omitted.in_other_databases, "key");
        names.push(format!("{keys} outside database 0"));
        flags.push("--database 0".to_owned());
    }
    let deadlines = match omitted.ttls {
        0 => "",
        _ => ", --deadlines keeps TTLs in tsv",
    };
    let (names, flags) = (names.join(", "), flags.join(" "));
    (!names.is_empty()).then(|| {
        format!("the tsv lacks {names}: {AS_JSONL} all{deadlines}, and {flags} leaves that out")
    })
}

/// What the nodes have left out.
fn of_node(totals: RdbTotals) -> impl Iterator<Item = String> {
    let fields = format!(
        "Redis 7.2 has no TTL for hash fields, which the file lacks for {}: `kelp export --rdb-for \
         redis-7.4` or `--rdb-for valkey-9` keeps it, and --without field-ttls leaves that out",
        counted(totals.lost_field_ttls, "field")
    );
    let releases = format!(
        "this server has no XNACK, so a consumer with an empty name owns {}: `kelp export \
         --rdb-for redis-8.8` or `--format jsonl` keeps them released",
        counted(totals.lost_releases, "pending id")
    );
    let idempotence = format!(
        "this server has no IDMP, so the file lacks its ids and limits for {}: `kelp export \
         --rdb-for redis-8.8` or `--format jsonl` keeps them",
        counted(totals.lost_idempotence, "stream")
    );
    let keys = format!(
        "Redis has 16 databases, so the file lacks {} of the others: {AS_JSONL} them, and \
         --database 0-15 leaves that out",
        counted(totals.lost_keys, "key")
    );
    let withheld = format!(
        "the user may not read {}: that needs the role read, and --without \
         collections,long-strings leaves that out",
        counted(totals.withheld_keys, "key")
    );
    let functions = "the user may not read the functions: that needs the role backup or the rule \
                     +function|list, and --without functions leaves that out";
    let losses = [
        (totals.lost_field_ttls > 0).then_some(fields),
        (totals.lost_releases > 0).then_some(releases),
        (totals.lost_idempotence > 0).then_some(idempotence),
        (totals.lost_keys > 0).then_some(keys),
        (totals.withheld_keys > 0).then_some(withheld),
        totals.has_withheld_functions.then(|| functions.to_owned()),
    ];
    losses.into_iter().flatten()
}

/// The servers that accept the version of a file, and misread its version-specific streams.
fn unable_servers(dialect: Dialect) -> Option<&'static str> {
    match dialect {
        Dialect::Common => Some(
            "Redis 8.8.0 to 8.8.4 and 8.10.0 to 8.10.3, and Valkey 9.1.0 to 9.1.2 may abort: they \
             need --rdb-for redis-8.8 or valkey-9",
        ),
        Dialect::Redis => Some(
            "Redis 8.8.0 to 8.8.4 and 8.10.0 to 8.10.3 may abort: they need --rdb-for redis-8.8",
        ),
        Dialect::Valkey => Some("Valkey 9.0 may abort: it needs --rdb-for redis-7.2"),
        Dialect::Redis8_8 | Dialect::Records => None,
    }
}
