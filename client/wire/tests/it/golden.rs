//! The exact bytes of version 1, kept for ever in `testdata/v1/frames.txt`.
//!
//! Each line of the file is a name and the frame in hexadecimal. A frame that no longer encodes to
//! its line is a change of the protocol: it needs a new version, not a new line here.

use std::fmt::Write;
use std::time::Duration;

use bytes::BytesMut;
use kelp_wire::*;

use crate::{frame_of, golden_bytes};

const GOLDEN: &str = include_str!("../../testdata/v1/frames.txt");

const SOUND: &str = "what was encoded reads back";

const KEY: &[u8] = b"key";

const ID: RequestId = RequestId::new(0x0102_0304);

/// Leaks the encoded bytes, because requests only borrow.
fn kept(encode: impl FnOnce(&mut BytesMut) -> Result<(), RequestError>) -> &'static [u8] {
    let mut out = BytesMut::new();
    encode(&mut out).expect("it is within the limits");
    Vec::leak(out.to_vec())
}

fn put(database: u8, options: WriteOptions) -> Request<'static> {
    Request::Put {
        database,
        key: KEY,
        value: b"value",
        options,
    }
}

fn get(database: u8, without_value: bool, options: ReadOptions) -> Request<'static> {
    Request::Get {
        database,
        key: KEY,
        without_value,
        options,
    }
}

fn transaction(
    comparisons: &[Comparison<'_>],
    then: &[Operation<'_>],
    otherwise: &[Operation<'_>],
) -> Request<'static> {
    let encoded = kept(|out| Transaction::encode(comparisons, then, otherwise, out));
    Request::Txn {
        database: 0,
        transaction: Transaction::new(encoded).expect(SOUND),
        options: WriteOptions::default(),
    }
}

/// The requests of the golden file.
pub(crate) fn all_requests() -> Vec<(&'static str, Request<'static>)> {
    [requests(), composed_requests(), later_requests()].concat()
}

fn requests() -> Vec<(&'static str, Request<'static>)> {
    let token = SessionToken {
        index: 10,
        epoch: 1,
    };
    let read = ReadOptions {
        deadline: Some(Duration::from_secs(5)),
        consistency: Consistency::Stale {
            max_age: Duration::from_millis(200),
        },
        token: Some(token),
    };
    let write = WriteOptions {
        deadline: Some(Duration::from_secs(5)),
        session: Some(Session {
            session: SessionId::new(65_537),
            sequence: 12,
            floor: 10,
        }),
        expiry: Expiry::Never,
    };
    let login = Hello {
        version_min: 1,
        version_max: 1,
        features: 0,
        cluster: Some(ClusterId::new([0xCE; 16])),
        user: "ann",
        password: b"secret",
    };
    let delete = Request::Delete {
        database: 0,
        key: KEY,
        options: WriteOptions::default(),
    };
    let first_page = Scan {
        start: b"a",
        bound: ScanBound::Before(b"b"),
        limit: Some(100),
        bytes: Some(65_536),
        ..Scan::default()
    };
    let next_page = Scan {
        start: b"user/",
        cursor: Some(b"cursor"),
        reverse: true,
        keys_only: true,
        ..Scan::default()
    };
    vec![
        ("request_hello_login", Request::Hello(login)),
        ("request_echo", Request::Echo { value: b"hi" }),
        ("request_put", put(0, WriteOptions::default())),
        ("request_put_options", put(3, write)),
        ("request_get", get(0, false, ReadOptions::default())),
        ("request_get_options", get(3, false, read)),
        ("request_delete", delete),
        ("request_scan_first", Request::Scan(first_page)),
        ("request_scan_next", Request::Scan(next_page)),
        ("request_status", Request::Status),
    ]
}

/// Conditional and multi-key writes.
fn composed_requests() -> Vec<(&'static str, Request<'static>)> {
    let key = KEY;
    let options = WriteOptions::default();
    let cas = |condition, value| Request::Cas {
        database: 0,
        key,
        condition,
        value,
        options,
    };
    let session = |action| Request::Session {
        action,
        deadline: None,
    };
    let incr = Request::Incr {
        database: 0,
        key,
        delta: -2,
        options,
    };
    let writes = [Operation::put("a", "1"), Operation::delete("b")];
    let batch = Request::Batch {
        database: 0,
        operations: Operations::new(kept(|out| Operations::encode(&writes, out))).expect(SOUND),
        options,
    };
    let comparisons = [(b"a", Condition::Exists), (b"b", Condition::Absent)]
        .map(|(key, condition)| Comparison { key, condition });
    let reads = [Operation::get("a"), Operation::delete_range("b", "c")];

    vec![
        ("request_cas", cas(Condition::Value(b"old"), Some(b"new"))),
        (
            "request_cas_delete",
            cas(Condition::Revision(Revision::new(65_536)), None),
        ),
        ("request_incr", incr),
        ("request_batch", batch),
        ("request_txn", transaction(&comparisons, &writes, &reads)),
        ("request_session_open", session(SessionAction::Open)),
        (
            "request_session_close",
            session(SessionAction::Close(SessionId::new(65_537))),
        ),
    ]
}

/// Requests that were added to the protocol later.
fn later_requests() -> Vec<(&'static str, Request<'static>)> {
    let key = KEY;
    let expiring = |expiry| WriteOptions {
        expiry,
        ..WriteOptions::default()
    };
    let put = |expiry| put(0, expiring(expiry));
    let expire = |expiry| Request::Expire {
        database: 0,
        key,
        options: expiring(expiry),
    };
    let deadline = Some(Duration::from_secs(5));
    let (change, step) = (b"{}", b"\"begin\"");
    let after = Expiry::After(Duration::from_secs(5));
    let operations = [
        Operation::expire("a", after),
        Operation::expire("b", Expiry::At(1_700_000_000_000)),
        Operation::expire("c", Expiry::Never),
    ];
    let watch = Watch {
        key,
        is_prefix: true,
        after: Some(Revision::new(65_536)),
        deadline,
        ..Watch::default()
    };
    vec![
        ("request_put_ttl", put(after)),
        ("request_put_until", put(Expiry::At(1_700_000_000_000))),
        ("request_put_keep_ttl", put(Expiry::Keep)),
        ("request_expire", expire(after)),
        ("request_persist", expire(Expiry::Never)),
        ("request_txn_expire", transaction(&[], &operations, &[])),
        ("request_get_head", get(0, true, ReadOptions::default())),
        ("request_watch", Request::Watch(watch)),
        ("request_members", Request::Members { change, deadline }),
        ("request_slow_log", Request::SlowLog),
        ("request_backup", Request::Backup { step, deadline }),
        ("request_metrics", Request::Metrics),
    ]
}

fn hello_reply() -> HelloReply {
    HelloReply {
        version: 1,
        features: 0,
        cluster: ClusterId::new([0xCE; 16]),
        node: NodeId::new(2),
    }
}

fn scan_page() -> BytesMut {
    let mut page = BytesMut::new();
    for (key, value) in [(b"a1", &b"one"[..]), (b"a2", b"")] {
        let entry = ScanEntry {
            key,
            value,
            revision: Revision::new(65_536),
        };
        entry.encode(&mut page);
    }
    page
}

fn response_frames() -> Vec<(&'static str, BytesMut)> {
    let hello = hello_reply().encode();
    let page = scan_page();
    let revision = ResponseFields::with_revision(Revision::new(0x0001_0000));
    let refusal = ResponseFields {
        leader: Some(LeaderHint {
            node: NodeId::new(3),
            address: "10.0.0.3:4800",
        }),
        retry_after: Some(Duration::from_millis(100)),
        ..ResponseFields::default()
    };
    let frame = |opcode, status, fields, key: &[u8], value: &[u8]| {
        let mut bytes = BytesMut::new();
        let response = Response {
            fields,
            key,
            value,
            ..Response::new(ID, opcode, status)
        };
        encode_response(&mut bytes, &response);
        bytes
    };
    let ok = |opcode, fields, value: &[u8]| frame(opcode, Status::Ok, fields, b"", value);
    let none = ResponseFields::default();
    let head = ResponseFields {
        time_left: Some(Duration::from_millis(4_999)),
        ..revision
    };
    let absent = frame(Opcode::Get, Status::NotFound, none, b"", b"");
    let scan = frame(Opcode::Scan, Status::Ok, none, b"cursor", &page);
    let (mut no_leader, mut bad_magic) = (BytesMut::new(), BytesMut::new());
    let status = Status::NoLeader;
    encode_error(&mut no_leader, ID, 0x02, status, &refusal, "no leader");
    let fault = decode_request(b"GET / HTTP/1.1", &FrameLimits::FULL).expect_err("HTTP");
    fault.encode(&mut bad_magic);
    vec![
        ("response_hello", ok(Opcode::Hello, none, &hello)),
        ("response_put", ok(Opcode::Put, revision, b"")),
        ("response_get", ok(Opcode::Get, revision, b"value")),
        ("response_get_absent", absent),
        ("response_scan", scan),
        ("response_no_leader", no_leader),
        ("response_bad_magic", bad_magic),
        ("response_get_head", ok(Opcode::Get, head, b"")),
    ]
}

#[test]
fn frames_encode_to_the_bytes_of_version_1() {
    let encode = |(name, request)| (name, frame_of(ID, &request));
    let first = requests()
        .into_iter()
        .chain(composed_requests())
        .map(encode);
    let later = later_requests().into_iter().map(encode);
    let mut text = String::new();
    for (name, bytes) in first.chain(response_frames()).chain(later) {
        writeln!(text, "{name} {bytes:x}").unwrap();
    }
    assert_eq!(text, GOLDEN, "the encoders now give:\n{text}");
}

#[test]
fn requests_of_version_1_are_still_understood() {
    for (name, request) in all_requests() {
        let bytes = golden_bytes(GOLDEN, name);
        let Ok(Decode::Frame { request: back, .. }) = decode_request(&bytes, &FrameLimits::FULL)
        else {
            panic!("{name} is no frame any more")
        };
        assert_eq!(back, Ok(request), "{name}");
    }
}
