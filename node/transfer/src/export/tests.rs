//! Where an export starts, resumes and ends up.

use std::cell::RefCell;
use std::collections::VecDeque;

use futures_util::future::LocalBoxFuture;

use super::losses::Omitted;
use super::resume::{how_to_resume, last_key};
use super::*;

#[test]
fn resuming_cuts_a_torn_line_and_finds_the_last_key() {
    let directory = tempfile::tempdir().unwrap();
    let part = directory.path().join("x.tsv.part");
    files::write_atomically(&part, b"a\t1\nb\\t\t2\nc\t").unwrap();
    assert_eq!(last_key(&part, Format::Tsv), Ok(Some((0, b"b\t".into()))));
    assert_eq!(files::read(&part, 100).unwrap(), b"a\t1\nb\\t\t2\n");
    assert_eq!(last_key(&part, Format::Tsv), Ok(Some((0, b"b\t".into()))));
    assert_eq!(
        last_key(&part, Format::Jsonl).unwrap_err().exit,
        Exit::Usage
    );
}

#[test]
fn a_part_without_a_complete_line_restarts_and_a_missing_one_is_named() {
    let directory = tempfile::tempdir().unwrap();
    let part = directory.path().join("x.part");
    let failure = last_key(&part, Format::Tsv).unwrap_err();
    assert!(failure.message.contains("leave out --resume"), "{failure}");
    files::write_atomically(&part, b"torn").unwrap();
    assert_eq!(last_key(&part, Format::Tsv).unwrap(), None);
    files::write_atomically(&part, b"{\"function\":\"f\"}\n").unwrap();
    assert_eq!(last_key(&part, Format::Jsonl).unwrap(), None);
}

#[test]
fn an_interrupted_export_says_how_to_go_on() {
    let output = Destination::StandardOutput;
    assert_eq!(
        how_to_resume(&output, Some((0, b"a	b"))),
        "continue with --resume-after 'a\\tb'"
    );
    assert_eq!(
        how_to_resume(&output, Some((7, b"a"))),
        "continue with --resume-after a --resume-database 7"
    );
}

#[test]
fn a_version_specific_stream_needs_a_chosen_server() {
    let totals = RdbTotals {
        has_version_specific_stream: true,
        ..RdbTotals::default()
    };
    let conclude = |dialect| losses::conclude(FileKind::Rdb(dialect), totals, Omitted::default());
    let failure = conclude(None).unwrap_err();
    assert_eq!(failure.exit, Exit::Negative);
    assert!(failure.message.contains("8.8.4"), "{failure}");
    assert_eq!(conclude(Some(Dialect::Redis8_8)), Ok(Exit::Done));
}

#[test]
fn a_misleading_file_extension_gets_a_warning() {
    let says = |name, has_format| name_warning(name, has_format).unwrap_or_default();
    assert!(says("users.jsonl.GZ", false).contains("is not packed"));
    assert!(says("users.csv", false).contains("is written as tsv"));
    for (name, has_format) in [
        ("users.csv", true),
        ("users.jsonl", false),
        ("users", false),
    ] {
        assert_eq!(name_warning(name, has_format), None, "{name}");
    }
}

/// Returns the pieces of a shard's file in turn, and fails after them.
struct Shard(Vec<RdbPiece>);

impl Shard {
    /// Each key is a string of 1 MiB, and a piece. The key `!` ends the node.
    fn with_keys(keys: &str) -> Self {
        let mut pieces = vec![RdbPiece::Bytes("REDIS0012".into())];
        for key in keys.bytes() {
            if key == b'!' {
                return Self(pieces);
            }
            let mut bytes = vec![0, 1, key];
            kelp_redis::rdb::put_string(&mut bytes, &vec![b'v'; 1 << 20]);
            pieces.push(RdbPiece::Bytes(bytes.into()));
        }
        let end = RdbPiece::Bytes(b"\xFF\0\0\0\0\0\0\0\0"[..].into());
        pieces.extend([end, RdbPiece::End(RdbTotals::default())]);
        Self(pieces)
    }
}

impl PinnedShard for Shard {
    fn revision(&self) -> u64 {
        1
    }

    fn read(&self, number: u64) -> LocalBoxFuture<'_, Result<RdbPiece, Failure>> {
        let piece = self.0.get(usize::try_from(number).unwrap()).cloned();
        Box::pin(async { piece.ok_or_else(|| Failure::unavailable("the node is down")) })
    }

    fn release(&self) -> LocalBoxFuture<'_, ()> {
        Box::pin(async {})
    }
}

/// The keys at each attempt, with a space between shards. After the last one no node is left.
struct Attempts(RefCell<VecDeque<&'static str>>);

impl Source for Attempts {
    fn pin<'a>(
        &'a self,
        _: Dialect,
        _: &'a Selection,
    ) -> LocalBoxFuture<'a, Result<Shards, Failure>> {
        let boxed = |keys| Box::new(Shard::with_keys(keys)) as Box<dyn PinnedShard>;
        let shards = self.0.borrow_mut().pop_front();
        let shards = shards.map(|keys| keys.split(' ').map(boxed).collect());
        Box::pin(async { shards.ok_or_else(|| Failure::unavailable("no node is left")) })
    }
}

#[test]
fn a_file_starts_again_after_a_node_fails_and_is_resumed_after_all_do() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("x.tsv");
    let export = |attempts: &[&'static str], resume| {
        let options = ExportOptions {
            file: Some(file.clone()),
            format: None,
            rdb_for: None,
            selection: Selection::default(),
            deadlines: false,
            resume,
        };
        run(
            options,
            &Attempts(RefCell::new(attempts.iter().copied().collect())),
        )
    };
    let keys = || {
        let text = String::from_utf8(files::read(&file, 1 << 24).unwrap()).unwrap();
        text.lines().map(|line| &line[..1]).collect::<String>()
    };
    assert_eq!(export(&["xy!", "ad bce"], false), Ok(Exit::Done));
    assert_eq!(keys(), "abcde");
    let failure = export(&["pq!"], false).unwrap_err();
    assert!(failure.message.ends_with("and --resume"), "{failure}");
    assert_eq!(keys(), "abcde");
    assert_eq!(export(&["pqs!", "opqr"], true), Ok(Exit::Done));
    assert_eq!(keys(), "pqr");
}
