//! Large values and commands through both ports, and clients and clusters that do not take them.

use bytes::{Bytes, BytesMut};
use kelp_client::{ClientError, Operation, Outcome, ScanOptions, Transaction, WatchOptions};
use kelp_wire::{
    FEATURE_LARGE_VALUES, Hello, LARGE_VALUE_BYTES_MAX, Request, Revision, Scan, ScanEntries,
    Status, VALUE_BYTES_MAX, Watch,
};

use super::*;
use crate::raw::{RawConnection, get, put, request};

const MIB: usize = 1 << 20;

fn ask(wire: &mut Wire, words: &[&[u8]]) -> String {
    wire.send_words(words);
    wire.next().expect("the connection stays open")
}

#[test]
fn the_largest_transaction_passes_every_node_and_a_restart() {
    let (mut cluster, mut wires) = three();
    let [leader, follower, _] = cluster.roles();
    let value = vec![b'v'; LARGE_VALUE_BYTES_MAX];
    let wire = &mut wires[follower];
    wire.check("MULTI", "OK");
    for key in [b"a", b"b"] {
        assert_eq!(ask(wire, &[b"SET", key, &value]), "QUEUED");
    }
    wire.check("EXEC", "[OK OK]");
    assert_eq!(
        ask(&mut wires[leader], &[b"MSET", b"c", &value, b"d", &value]),
        "OK"
    );
    cluster.stop_all();
    cluster.start_all();
    for at in 0..3 {
        let mut wire = cluster.wire(at);
        wire.until("STRLEN d", ":16777216");
        wire.check("GETRANGE b -2 -1", "vv");
    }
}

#[test]
fn beyond_a_limit_the_error_names_it_and_the_connection_continues() {
    let options = ClusterOptions::with(|options| options.memory_bytes = Some(500 << 20));
    let (_cluster, mut wire) = alone_with(options);
    let bytes = vec![b'v'; 40 * MIB];
    assert_eq!(
        ask(&mut wire, &[b"SET", b"first", &bytes[..10 * MIB]]),
        "OK"
    );
    let refusal = ask(&mut wire, &[b"SET", b"k", &bytes]);
    assert!(
        refusal.ends_with("allowed size (16777216 bytes)"),
        "{refusal}"
    );
    for (part, limit) in [
        (11 * MIB + 1_000, "over 34602960 bytes"),
        (15 * MIB, "35651584 bytes"),
    ] {
        let part = &bytes[..part];
        let refusal = ask(&mut wire, &[b"MSET", b"k", part, b"l", part, b"m", part]);
        assert!(refusal.contains(limit), "{refusal}");
    }
    wire.check("MULTI; SET k v", "OK; QUEUED");
    assert!(ask(&mut wire, &[b"SET", b"k", &bytes]).starts_with("-ERR"));
    wire.check_start("EXEC", "-EXECABORT");
    wire.check("EXISTS k l m", ":0");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_client_puts_gets_scans_and_watches_the_longest_value() -> Result<(), ClientError> {
    let cluster = TestCluster::start(1);
    let client = cluster.client(0);
    let mut watch = client.watch(WatchOptions::prefix(""));
    watch.next().await?;
    let value = Bytes::from(vec![b'v'; LARGE_VALUE_BYTES_MAX]);
    client.put("k", &value).await?;
    assert!(
        client
            .get("k")
            .await?
            .is_some_and(|found| found.value == value)
    );
    assert!(watch.next().await?.changes[0].value == Some(value.clone()));
    let page = client.scan(ScanOptions::default()).next_page().await?;
    assert!(page.is_some_and(|page| page.records[0].value == value));
    let take = Transaction::new()
        .then(Operation::get("k"))
        .then(Operation::delete("k"));
    let results = client.transact(&take).await?.results;
    assert!(matches!(&results[0], Outcome::Found(Some(found)) if found.value == value));
    let longer = client.put("k", vec![0; LARGE_VALUE_BYTES_MAX + 1]).await;
    assert!(matches!(longer, Err(ClientError::Invalid(_))));
    Ok(())
}

#[test]
fn a_released_client_gets_an_error_for_a_large_key_alone() {
    let (cluster, mut wire) = alone();
    let mut old = RawConnection::greeted(&cluster.nodes[0].member.client);
    let value = vec![b'v'; VALUE_BYTES_MAX + 1];
    assert_eq!(
        ask(&mut wire, &[b"MSET", b"a", b"1", b"b", &value, b"c", b"3"]),
        "OK"
    );
    let refused = old.ask(&get(2, b"b"));
    assert_eq!(refused.status, Status::TooLarge);
    assert!(refused.text().ends_with("limit of 8388608"));
    assert_eq!(old.ask(&get(3, b"c")).status, Status::Ok);
    let scan = |keys_only| {
        request(
            4,
            &Request::Scan(Scan {
                keys_only,
                ..Scan::default()
            }),
        )
    };
    let page = old.ask(&scan(true)).value;
    assert!(
        ScanEntries::new(&page)
            .map(|entry| entry.unwrap().key[0])
            .eq(*b"abc")
    );
    let watch = request(
        5,
        &Request::Watch(Watch {
            is_prefix: true,
            after: Some(Revision::new(1)),
            ..Watch::default()
        }),
    );
    for (frame, status) in [
        (scan(false), Status::TooLarge),
        (watch, Status::RevisionGone),
    ] {
        let refused = old.ask(&frame);
        assert_eq!(refused.status, status);
        assert!(refused.text().ends_with("upgrade the client"));
    }
}

#[test]
fn a_frame_over_the_large_limit_is_refused_and_passed() {
    let cluster = TestCluster::start(1);
    let mut connection = RawConnection::open(&cluster.nodes[0].member.client);
    let hello = Hello {
        features: FEATURE_LARGE_VALUES,
        ..Hello::default()
    };
    connection.ask(&request(1, &Request::Hello(hello)));
    let mut frame: BytesMut = put(2, b"k", b"");
    frame[12..16].copy_from_slice(&(34_u32 << 20).to_be_bytes());
    frame.resize(frame.len() + 34 * MIB, 0xA1);
    let refused = connection.ask(&frame);
    assert!(refused.text().ends_with("limit of 34603008"));
    assert_eq!(connection.ask(&get(3, b"k")).status, Status::NotFound);
}
