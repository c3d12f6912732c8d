//! Tests scan pages over many deleted keys.

use std::ops::Bound;
use std::path::Path;

use kelp_seams::{Monotonic, SeededRng, SystemClock, ThreadExecutor};
use kelp_state::{GroupId, ScanRange, StateKey, StateReader};
use kelp_storage::testing::MemFs;
use kelp_storage::{Database, DatabaseOptions, Seams, WriteBatch};
use kelp_wire::{DecodeResponse, FrameLimits, Opcode, RequestId, ScanEntries, decode_response};

use super::*;
use crate::ports::connections::KeyStart;
use crate::ports::connections::scan::cursor::Cursor;
use crate::ports::connections::scan::{SKIPPED_MAX, SKIPPED_STEP};

fn user_key(number: usize) -> Bytes {
    format!("{number:08}").into()
}

fn state_key(number: usize) -> Bytes {
    let key = user_key(number);
    StateKey::Record { database: 0, key }.encode()
}

/// A state whose first and last key live; those between were removed.
fn state(removed: usize) -> StateView {
    let clock = Arc::new(SystemClock::new());
    let seams = Seams {
        vfs: Arc::new(MemFs::new()),
        clock: Arc::clone(&clock) as Arc<dyn kelp_seams::Clock>,
        rng: Arc::new(SeededRng::new(1)),
        executor: Arc::new(ThreadExecutor::new(clock)),
    };
    // The batch must not start a flush: `serve_cached` scans only a state without tables.
    let options = DatabaseOptions {
        memtable_bytes: 256 << 20,
        ..DatabaseOptions::default()
    };
    let database = Database::open(Path::new("/data"), options, seams).unwrap();
    let keyspace = database.unlogged_keyspace("state.0").unwrap();
    let record = Record {
        revision: Revision::new(1),
        expire_at: None,
        value: Bytes::from_static(b"v"),
    };
    let mut batch = WriteBatch::new();
    batch.put(state_key(0), record.encode());
    for number in 1..=removed {
        batch.delete(state_key(number));
    }
    batch.put(state_key(removed + 1), record.encode());
    keyspace.write(batch).unwrap();
    StateReader::open(&database, GroupId::new(0))
        .unwrap()
        .view()
}

fn job(start: Bound<Bytes>, entry_count_max: usize) -> Read {
    Read::Scan(ScanJob {
        slots: None,
        range: ScanRange {
            start,
            ..ScanRange::all(0)
        },
        entry_count_max,
        bytes_max: 1 << 20,
        keys_only: true,
        prefix_bytes: 0,
        snapshot: None,
    })
}

fn mark() -> RequestMark {
    RequestMark {
        id: RequestId::new(1),
        opcode: Opcode::Scan,
        started: Monotonic::default(),
        bytes: 0,
        token: None,
        key: KeyStart::default(),
        is_major: false,
        waits: false,
        is_redis: false,
        shard: crate::node::GROUP,
        takes_large: false,
        takes_omitted: false,
        kind: crate::observe::RequestKind::Read,
    }
}

/// The keys of a page, and the position for the next one.
fn page(reply: &[u8]) -> (Vec<Bytes>, Option<Bytes>) {
    let decoded = decode_response(reply, &FrameLimits::FULL).unwrap();
    let DecodeResponse::Frame { response, .. } = decoded else {
        panic!("half a frame");
    };
    let keys =
        ScanEntries::new(response.value).map(|entry| Bytes::copy_from_slice(entry.unwrap().key));
    let cursor = Cursor::decode(response.key).map(|cursor| Bytes::copy_from_slice(cursor.last_key));
    (keys.collect(), cursor)
}

#[test]
fn a_page_ends_at_its_limit_of_deleted_keys_and_the_next_continues() {
    let removed = SKIPPED_MAX + 1_000;
    let view = state(removed);
    let mut reply = BytesMut::new();
    let first = job(Bound::Unbounded, 10);
    let quick = first
        .serve_cached(&view, mark(), usize::MAX, &mut reply)
        .unwrap();
    assert_eq!((quick, reply.len()), (None, 0), "that is no quick work");
    let served = first.serve(&view, mark(), ReadLimit::NONE, &mut reply);
    assert_eq!(served.unwrap(), Some(Status::Ok));
    let (keys, cursor) = page(&reply);
    assert_eq!(keys, [user_key(0)]);
    let passed = cursor.expect("there is more");
    assert!(passed >= user_key(SKIPPED_MAX - SKIPPED_STEP) && passed < user_key(removed));

    reply.clear();
    let second = job(Bound::Excluded(passed), 10);
    let quick = second
        .serve_cached(&view, mark(), usize::MAX, &mut reply)
        .unwrap();
    assert_eq!(quick, Some(Status::Ok));
    assert_eq!(page(&reply), (vec![user_key(removed + 1)], None));
}

#[test]
fn a_full_page_does_not_look_for_the_next_key_behind_removed_ones() {
    let view = state(SKIPPED_MAX);
    let mut reply = BytesMut::new();
    let quick = job(Bound::Unbounded, 1).serve_cached(&view, mark(), usize::MAX, &mut reply);
    assert_eq!(quick.unwrap(), Some(Status::Ok));
    let (keys, cursor) = page(&reply);
    assert_eq!(keys, [user_key(0)]);
    assert!(cursor.is_some_and(|passed| passed < user_key(1_000)));
}
