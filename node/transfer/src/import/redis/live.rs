//! Copies a running server, as its replica or by SCAN and DUMP. It never writes to the source.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use kelp_command::Failure;
use kelp_redis::rdb::unseal;
use kelp_redis::{Kind, Reply};

use super::compare::Comparison;
use super::connection::Connection;
use super::importer::{Importer, KeyState, named};
use super::readback::KEYS_PER_ROUND;
use super::replica::Replica;
use super::server::{
    BATCH_BYTES, Server, command, is_unknown_command, labelled, string, unexpected, unsigned,
};
use super::value::Destination;
use super::{Address, RedisOptions, Result};

/// Keys whose complete payloads are in memory together.
const DUMPS_PER_ROUND: usize = 64;
/// `KeyDB` ends each payload with this property, within that many bytes.
const KEYDB_MARK: &[u8] = b"\xFA\x0Bmvcc-tstamp";
const KEYDB_TAIL_BYTES: usize = 64;

/// With `--follow`, this sets `is_following` and continues until the caller clears it.
pub(super) fn import(
    importer: &mut Importer<'_>,
    address: &Address,
    options: RedisOptions,
    is_following: &AtomicBool,
) -> Result<()> {
    importer.only_database = address.database;
    let endpoint = &address.endpoint;
    let mut source = Connection::open(address)?;
    let cluster = info(&mut source, "cluster")?;
    if cluster
        .get("cluster_enabled")
        .is_some_and(|flag| flag == "1")
    {
        importer.notify("the source is one shard of a Redis Cluster: import each of its primaries");
    }
    if !options.scan {
        importer.notify(format!("asking {endpoint} for a snapshot, as a replica"));
        match Replica::open(address)? {
            Ok(replica) => return replicate(importer, &mut source, replica, options, is_following),
            Err(refusal) if options.follow => {
                return Err(Failure::refused(format!(
                    "--follow needs PSYNC, which was refused: {refusal}"
                )));
            }
            Err(refusal) => importer.notify(format!("PSYNC was refused: {refusal}")),
        }
    }
    let step = format!("copying {endpoint} by SCAN and DUMP; writes during the copy may be missed");
    importer.begin(step, None);
    copy_functions(importer, &mut source)?;
    scan_keys(importer, &mut source, |importer, source, database, keys| {
        keys.chunks(DUMPS_PER_ROUND)
            .try_for_each(|keys| copy_keys(importer, source, database, keys))
    })?;
    importer.flush()?;
    if !options.no_compare {
        Comparison::with_server(importer, &mut source, &mut |_| Ok(()))?;
    }
    Ok(())
}

fn copy_functions(importer: &mut Importer<'_>, source: &mut dyn Server) -> Result<()> {
    match source.call(0, command!["FUNCTION", "DUMP"])? {
        Reply::Bulk(payload) if unseal(&payload).is_some_and(|(body, _)| body.is_empty()) => {}
        Reply::Bulk(payload) => {
            importer.write(0, command!["FUNCTION", "RESTORE", payload, "REPLACE"])?;
        }
        // Kvrocks has functions, but cannot dump them.
        reply if is_unknown_command(&reply) => {
            match source.call(0, command!["FUNCTION", "LIST"])? {
                Reply::Array(libraries) if libraries.is_empty() => {}
                Reply::Array(_) => importer.report(
                    "the source cannot dump its function libraries: load them with FUNCTION LOAD"
                        .into(),
                ),
                reply if is_unknown_command(&reply) => {}
                reply => importer.report(unexpected("FUNCTION LIST", &reply).message),
            }
        }
        reply => importer.report(unexpected("FUNCTION DUMP", &reply).message),
    }
    Ok(())
}

fn replicate(
    importer: &mut Importer<'_>,
    source: &mut dyn Server,
    mut replica: Replica<'_>,
    options: RedisOptions,
    is_following: &AtomicBool,
) -> Result<()> {
    replica.load(importer)?;
    importer.begin("applying the writes since the snapshot", None);
    let mut previous = u64::MAX;
    loop {
        let behind = replica.catch_up(importer)?;
        if behind <= BATCH_BYTES as u64 {
            break;
        }
        if behind >= previous {
            importer.notify(format!(
                "{behind} bytes behind: the source writes faster than the import"
            ));
        }
        previous = behind;
    }
    if options.follow {
        is_following.store(true, Ordering::Relaxed);
        importer.notify(
            "caught up, and following; stop the source's clients, then press Ctrl-C to finish",
        );
        while is_following.load(Ordering::Relaxed) {
            replica.wait(importer)?;
            replica.catch_up(importer)?;
        }
        replica.catch_up(importer)?;
    }
    let command_count = importer.command_count;
    if !options.no_compare {
        Comparison::with_server(importer, source, &mut |importer| {
            replica.catch_up(importer).map(drop)
        })?;
    }
    if importer.command_count > command_count {
        importer.notify(
            "the source is still changing, by writes or expiry; later writes are not copied",
        );
    }
    Ok(())
}

/// Passes the source's keys that are not imported yet to `visit`, page by page.
pub(super) fn scan_keys(
    importer: &mut Importer<'_>,
    source: &mut dyn Server,
    mut visit: impl FnMut(&mut Importer<'_>, &mut dyn Server, u8, &[Bytes]) -> Result<()>,
) -> Result<()> {
    let names = info(source, "keyspace")?.into_keys();
    let listed = names.filter_map(|name| name.strip_prefix("db")?.parse().ok());
    // Some servers count their keys only on demand.
    for number in listed.chain([0]).collect::<BTreeSet<u64>>() {
        let Some(database) = importer.select(number) else {
            continue;
        };
        let mut next = Some(Bytes::from("0"));
        while let Some(cursor) = next {
            let scan = command!["SCAN", cursor, "COUNT", KEYS_PER_ROUND.to_string()];
            let reply = source.call(database, scan)?;
            let (cursor, mut keys) = labelled(&reply).ok_or_else(|| unexpected("SCAN", &reply))?;
            keys.retain(|key| !importer.database(database).keys.contains_key(key));
            visit(importer, source, database, &keys)?;
            next = (cursor != "0").then_some(cursor);
        }
    }
    Ok(())
}

fn copy_keys(
    importer: &mut Importer<'_>,
    source: &mut dyn Server,
    database: u8,
    keys: &[Bytes],
) -> Result<()> {
    let commands: Vec<_> = keys
        .iter()
        .flat_map(|key| ["DUMP", "PEXPIRETIME", "PTTL"].map(|name| command![name, key.clone()]))
        .collect();
    let (replies, now) = (source.run(database, &commands)?, (importer.unix_millis)());
    for (key, replies) in keys.iter().zip(replies.as_chunks().0) {
        match replies {
            // The key was deleted or has expired since the SCAN.
            [Reply::Null, _, _] | [_, _, Reply::Integer(-2)] => {}
            [Reply::Bulk(payload), time, ttl @ Reply::Integer(_)] => {
                // PEXPIRETIME needs Redis 7.
                let expires_at = unsigned(time).or(unsigned(ttl).map(|ttl| now + ttl));
                importer
                    .position
                    .update(|position| position + payload.len() as u64);
                let to = Destination::new(database, key.clone(), expires_at);
                importer.load_payload(&to, payload)?;
                report_if_keydb(importer, &to, payload);
            }
            [Reply::Bulk(_), _, other] => {
                return Err(unexpected(
                    &format!("{}: PTTL", named(database, key)),
                    other,
                ));
            }
            [refusal, _, _] if refuses_every_dump(refusal) => {
                return Err(unexpected("DUMP", refusal));
            }
            [other, _, _] => {
                importer.report_key(
                    database,
                    key,
                    format!("skipped: {}", unexpected("DUMP", other)),
                );
                importer
                    .database(database)
                    .keys
                    .insert(key.clone(), KeyState::Skipped);
            }
        }
    }
    Ok(())
}

/// Whether the server lacks DUMP, or the user may not run it.
fn refuses_every_dump(reply: &Reply) -> bool {
    is_unknown_command(reply) || matches!(reply, Reply::Error(text) if contains(text, b"'dump'"))
}

/// The payloads of `KeyDB` lack the TTLs that it can give to fields and members.
fn report_if_keydb(importer: &mut Importer<'_>, to: &Destination, payload: &[u8]) {
    let tail = &payload[payload.len().saturating_sub(KEYDB_TAIL_BYTES)..];
    if contains(tail, KEYDB_MARK)
        && let Some(KeyState::Copied(copy)) = importer.database(to.database).keys.get(&to.key)
        && matches!(copy.kind, Some(Kind::Hash | Kind::Set | Kind::SortedSet))
    {
        importer.report_once(
            "KeyDB's DUMP leaves out any TTLs of fields and members: import its RDB file to keep them".into(),
        );
    }
}

fn contains(text: &[u8], part: &[u8]) -> bool {
    text.windows(part.len()).any(|window| window == part)
}

/// The fields of a section of INFO.
pub(super) fn info(
    source: &mut dyn Server,
    section: &'static str,
) -> Result<BTreeMap<String, String>> {
    let reply = source.call(0, command!["INFO", section])?;
    let text = string(&reply).ok_or_else(|| unexpected("INFO on the source", &reply))?;
    let text = String::from_utf8_lossy(text);
    let fields = text.lines().filter_map(|line| line.split_once(':'));
    let fields = fields.map(|(name, value)| (name.to_owned(), value.to_owned()));
    Ok(fields.collect())
}
