//! The request and the replies of an export, and the rights that it needs (`docs/formats/wire.md`).
//!
//! An export is a copy whose receiver reads [pieces of an RDB file](super::rdb) instead of tables.

use std::collections::BTreeSet;

use bytes::{Buf, Bytes};
use kelp_redis::acl::{Action, KeyAccess, MissingRight, Rights};
use kelp_redis::rdb::{DataKinds, Dialect, RdbPiece, RdbTotals, Selection};
use kelp_redis::table;
use kelp_wire::key_after_prefix;
use serde::{Deserialize, Serialize};

use super::{CopyStep, check_backup};

/// The commands that read all of a collection. `KEY` stands for a selected key.
const COLLECTION_READS: [&str; 7] = [
    "lrange KEY 0 0",
    "hscan KEY 0",
    "sscan KEY 0",
    "zscan KEY 0",
    "xrange KEY - +",
    "xinfo stream KEY",
    "xpending KEY group",
];

/// The first byte of a piece.
const BYTES: u8 = 0;
const END: u8 = 1;

/// What a client exports. Each step repeats it, so that each is checked against the user's rights.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExportRequest {
    #[serde(with = "DialectJson")]
    pub dialect: Dialect,
    #[serde(with = "SelectionJson")]
    pub selection: Selection,
}

/// Checks a step. One that is invalid needs the right to back up.
pub(crate) fn check_step(rights: &Rights, json: &[u8]) -> Result<(), MissingRight> {
    let Err(denial) = check_backup(rights) else {
        return Ok(());
    };
    match serde_json::from_slice(json) {
        Ok(CopyStep::BeginExport { request, .. } | CopyStep::Export { request, .. }) => {
            check_scan(rights, &request.selection)
        }
        // Only its receiver knows the number of a copy.
        Ok(CopyStep::Shards | CopyStep::EndExport { .. }) if rights.allow(Action::Scan) => Ok(()),
        _ => Err(denial.into()),
    }
}

fn check_scan(rights: &Rights, selection: &Selection) -> Result<(), MissingRight> {
    let end = key_after_prefix(&selection.prefix);
    let range = (&selection.prefix[..], end.as_deref());
    databases(selection).try_for_each(|database| {
        rights.check_range(Action::Scan, database, range, KeyAccess::Read)?;
        rights.check_named_database(database)
    })
}

/// What a scan does not show, and the user may not read otherwise.
pub(crate) fn withheld(rights: &Rights, selection: &Selection) -> DataKinds {
    if check_backup(rights).is_ok() {
        return DataKinds::default();
    }
    // A rule for one key must not count for all that begin with it.
    let keys = [&b""[..], b"\0\xFF"].map(|end| [&selection.prefix, end].concat());
    let may_run_on = |line: &str, key: &[u8]| {
        let argument = |word: &str| match word {
            "KEY" => Bytes::copy_from_slice(key),
            _ => Bytes::copy_from_slice(word.as_bytes()),
        };
        let command: Vec<_> = line.split(' ').map(argument).collect();
        table::resolve(&command).is_ok_and(|spec| {
            databases(selection).all(|database| rights.check_in(database, spec, &command).is_ok())
        })
    };
    let may_run = |line: &str| keys.iter().all(|key| may_run_on(line, key));
    DataKinds {
        collections: !COLLECTION_READS.into_iter().all(may_run),
        long_strings: !may_run("getrange KEY 0 0"),
        functions: !may_run("function list") && !may_run("function dump"),
        ..DataKinds::default()
    }
}

fn databases(selection: &Selection) -> impl Iterator<Item = u8> {
    (0..=u8::MAX).filter(|database| selection.has_database(*database))
}

pub(super) fn encode_piece(piece: &RdbPiece) -> Bytes {
    match piece {
        RdbPiece::Bytes(bytes) => [&[BYTES], &bytes[..]].concat().into(),
        RdbPiece::End(totals) => {
            let json = serde_json::to_vec(&End(*totals)).expect("numbers are JSON");
            [&[END], &json[..]].concat().into()
        }
    }
}

pub(super) fn decode_piece(mut bytes: Bytes) -> Option<RdbPiece> {
    match bytes.try_get_u8().ok()? {
        BYTES => Some(RdbPiece::Bytes(bytes)),
        END => Some(RdbPiece::End(serde_json::from_slice::<End>(&bytes).ok()?.0)),
        _ => None,
    }
}

#[derive(Serialize, Deserialize)]
struct End(#[serde(with = "TotalsJson")] RdbTotals);

#[derive(Serialize, Deserialize)]
#[serde(remote = "Dialect", rename_all = "snake_case")]
enum DialectJson {
    Common,
    Redis,
    #[serde(rename = "redis_8_8")]
    Redis8_8,
    Valkey,
    Records,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Selection", deny_unknown_fields)]
struct SelectionJson {
    databases: Option<BTreeSet<u8>>,
    prefix: Vec<u8>,
    after: Option<(u8, Vec<u8>)>,
    #[serde(with = "DataKindsJson")]
    without: DataKinds,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "DataKinds", deny_unknown_fields)]
#[expect(clippy::struct_excessive_bools, reason = "it is a set")]
struct DataKindsJson {
    key_ttls: bool,
    field_ttls: bool,
    collections: bool,
    long_strings: bool,
    functions: bool,
}

/// An unknown field may be a new kind of loss, which a client must not ignore.
#[derive(Serialize, Deserialize)]
#[serde(remote = "RdbTotals", deny_unknown_fields)]
struct TotalsJson {
    keys: u64,
    lost_field_ttls: u64,
    lost_releases: u64,
    lost_idempotence: u64,
    lost_keys: u64,
    withheld_keys: u64,
    has_withheld_functions: bool,
    has_version_specific_stream: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_steps_and_pieces_are_the_documented_bytes() {
        let step = r#"{"export":{"copy":7,"piece":0,"request":{"dialect":"redis_8_8","selection":{
            "databases":[0],"prefix":[97],"after":[0,[97]],"without":{"key_ttls":false,
            "field_ttls":true,"collections":false,"long_strings":false,"functions":false}}}}}"#;
        let decoded: CopyStep = serde_json::from_str(step).unwrap();
        let compact: String = step.split_whitespace().collect();
        assert_eq!(serde_json::to_string(&decoded).unwrap(), compact);
        let end = RdbPiece::End(RdbTotals {
            lost_keys: 3,
            ..RdbTotals::default()
        });
        for (piece, start) in [
            (RdbPiece::Bytes("ab".into()), "\0ab"),
            (end, "\x01{\"keys\":0,"),
        ] {
            assert!(encode_piece(&piece).starts_with(start.as_bytes()));
            assert_eq!(decode_piece(encode_piece(&piece)), Some(piece));
        }
    }
}
