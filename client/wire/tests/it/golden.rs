//! The exact bytes of version 1, kept for ever in `testdata/v1/frames.txt`.
//!
//! Each line of the file is a name and the frame in hexadecimal. A frame that no longer encodes to
//! its line is a change of the protocol: it needs a new version, not a new line here.

use std::fmt::Write;
use std::time::Duration;

use bytes::BytesMut;
use kelp_wire::*;

use crate::golden_bytes;

const GOLDEN: &str = include_str!("../../testdata/v1/frames.txt");

const SOUND: &str = "what was encoded reads back";

const ID: RequestId = RequestId::new(0x0102_0304);

/// Leaks the encoded bytes, because requests only borrow.
fn kept(encode: impl FnOnce(&mut BytesMut) -> Result<(), RequestError>) -> &'static [u8] {
    let mut out = BytesMut::new();
    encode(&mut out).expect("it is within the limits");
    Vec::leak(out.to_vec())
}

fn requests() -> Vec<(&'static str, Request<'static>)> {
    let key = b"key";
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
    let plain_put = Request::Put {
        database: 0,
        key,
        value: b"value",
        options: WriteOptions::default(),
    };
    let full_put = Request::Put {
        database: 3,
        key,
        value: b"value",
        options: write,
    };
    let plain_get = Request::Get {
        database: 0,
        key,
        without_value: false,
        options: ReadOptions::default(),
    };
    let full_get = Request::Get {
        database: 3,
        key,
        without_value: false,
        options: read,
    };
    let delete = Request::Delete {
        database: 0,
        key,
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
        ("request_put", plain_put),
        ("request_put_options", full_put),
        ("request_get", plain_get),
        ("request_get_options", full_get),
        ("request_delete", delete),
        ("request_scan_first", Request::Scan(first_page)),
        ("request_scan_next", Request::Scan(next_page)),
        ("request_status", Request::Status),
    ]
}

/// Conditional and multi-key writes.
fn composed_requests() -> Vec<(&'static str, Request<'static>)> {
    let key = b"key";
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
    let comparisons = [
        Comparison {
            key: b"a",
            condition: Condition::Exists,
        },
        Comparison {
            key: b"b",
            condition: Condition::Absent,
        },
    ];
    let reads = [Operation::get("a"), Operation::delete_range("b", "c")];
    let transaction = kept(|out| Transaction::encode(&comparisons, &writes, &reads, out));
    let txn = Request::Txn {
        database: 0,
        transaction: Transaction::new(transaction).expect(SOUND),
        options,
    };
    vec![
        ("request_cas", cas(Condition::Value(b"old"), Some(b"new"))),
        (
            "request_cas_delete",
            cas(Condition::Revision(Revision::new(65_536)), None),
        ),
        ("request_incr", incr),
        ("request_batch", batch),
        ("request_txn", txn),
        ("request_session_open", session(SessionAction::Open)),
        (
            "request_session_close",
            session(SessionAction::Close(SessionId::new(65_537))),
        ),
    ]
}

/// Requests that were added to the protocol later.
fn later_requests() -> Vec<(&'static str, Request<'static>)> {
    let key = b"key";
    let put = |expiry| Request::Put {
        database: 0,
        key,
        value: b"value",
        options: WriteOptions {
            expiry,
            ..WriteOptions::default()
        },
    };
    let expire = |expiry| Request::Expire {
        database: 0,
        key,
        options: WriteOptions {
            expiry,
            ..WriteOptions::default()
        },
    };
    let after = Expiry::After(Duration::from_secs(5));
    let operations = [
        Operation::expire("a", after),
        Operation::expire("b", Expiry::At(1_700_000_000_000)),
        Operation::expire("c", Expiry::Never),
    ];
    let transaction = kept(|out| Transaction::encode(&[], &operations, &[], out));
    let txn = Request::Txn {
        database: 0,
        transaction: Transaction::new(transaction).expect(SOUND),
        options: WriteOptions::default(),
    };
    let head = Request::Get {
        database: 0,
        key,
        without_value: true,
        options: ReadOptions::default(),
    };
    let watch = Watch {
        key,
        is_prefix: true,
        after: Some(Revision::new(65_536)),
        deadline: Some(Duration::from_secs(5)),
        ..Watch::default()
    };
    vec![
        ("request_put_ttl", put(after)),
        ("request_put_until", put(Expiry::At(1_700_000_000_000))),
        ("request_put_keep_ttl", put(Expiry::Keep)),
        ("request_expire", expire(after)),
        ("request_persist", expire(Expiry::Never)),
        ("request_txn_expire", txn),
        ("request_get_head", head),
        ("request_watch", Request::Watch(watch)),
        (
            "request_members",
            Request::Members {
                change: b"{}",
                deadline: Some(Duration::from_secs(5)),
            },
        ),
        ("request_slow_log", Request::SlowLog),
        (
            "request_backup",
            Request::Backup {
                step: b"\"begin\"",
                deadline: Some(Duration::from_secs(5)),
            },
        ),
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
    let responses = [
        (
            "response_hello",
            Response {
                value: &hello,
                ..Response::new(ID, Opcode::Hello, Status::Ok)
            },
        ),
        (
            "response_put",
            Response {
                fields: revision,
                ..Response::new(ID, Opcode::Put, Status::Ok)
            },
        ),
        (
            "response_get",
            Response {
                fields: revision,
                value: b"value",
                ..Response::new(ID, Opcode::Get, Status::Ok)
            },
        ),
        (
            "response_get_absent",
            Response::new(ID, Opcode::Get, Status::NotFound),
        ),
        (
            "response_scan",
            Response {
                key: b"cursor",
                value: &page,
                ..Response::new(ID, Opcode::Scan, Status::Ok)
            },
        ),
    ];
    let mut frames: Vec<_> = responses
        .into_iter()
        .map(|(name, response)| {
            let mut bytes = BytesMut::new();
            encode_response(&mut bytes, &response);
            (name, bytes)
        })
        .collect();
    let mut error = BytesMut::new();
    encode_error(
        &mut error,
        ID,
        0x02,
        Status::NoLeader,
        &refusal,
        "no leader",
    );
    frames.push(("response_no_leader", error));
    let mut error = BytesMut::new();
    let fault = decode_request(b"GET / HTTP/1.1", &FrameLimits::FULL).expect_err("HTTP");
    fault.encode(&mut error);
    frames.push(("response_bad_magic", error));
    let mut head = BytesMut::new();
    let fields = ResponseFields {
        time_left: Some(Duration::from_millis(4_999)),
        ..revision
    };
    encode_response(
        &mut head,
        &Response {
            fields,
            ..Response::new(ID, Opcode::Get, Status::Ok)
        },
    );
    frames.push(("response_get_head", head));
    frames
}

#[test]
fn frames_encode_to_the_bytes_of_version_1() {
    let mut text = String::new();
    for (name, request) in requests().into_iter().chain(composed_requests()) {
        let mut bytes = BytesMut::new();
        encode_request(&mut bytes, ID, &request).unwrap();
        writeln!(text, "{name} {bytes:x}").unwrap();
    }
    for (name, bytes) in response_frames() {
        writeln!(text, "{name} {bytes:x}").unwrap();
    }
    for (name, request) in later_requests() {
        let mut bytes = BytesMut::new();
        encode_request(&mut bytes, ID, &request).unwrap();
        writeln!(text, "{name} {bytes:x}").unwrap();
    }
    assert_eq!(text, GOLDEN, "the encoders now give:\n{text}");
}

#[test]
fn requests_of_version_1_are_still_understood() {
    for (name, request) in requests()
        .into_iter()
        .chain(composed_requests())
        .chain(later_requests())
    {
        let bytes = golden_bytes(GOLDEN, name);
        let Ok(Decode::Frame { request: back, .. }) = decode_request(&bytes, &FrameLimits::FULL)
        else {
            panic!("{name} is no frame any more")
        };
        assert_eq!(back, Ok(request), "{name}");
    }
}
