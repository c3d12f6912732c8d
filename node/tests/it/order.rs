//! The order that one connection may rely on.

use bytes::BytesMut;
use kelp_wire::{Request, Scan, ScanBound, ScanEntries, Status};

use crate::cluster::TestCluster;
use crate::raw::{RawConnection, get, hello, put, request};

/// Requests in one pipeline; enough to span several entries.
const PAIRS: u32 = 200;

/// Sends a hello and all of `requests` at once. Returns the replies in the order of the requests,
/// whose ids must count from 2.
fn pipeline(address: &str, requests: &[BytesMut]) -> Vec<(Status, Vec<u8>)> {
    let mut connection = RawConnection::open(address);
    connection.send(&[&hello()[..], &requests.concat()].concat());
    assert_eq!(connection.next().expect("a reply").status, Status::Ok);
    let mut replies = vec![None; requests.len()];
    for _ in requests {
        let reply = connection.next().expect("the connection stays");
        let earlier = replies[slot(reply.id - 2)].replace((reply.status, reply.value));
        assert_eq!(earlier, None, "request {} was answered twice", reply.id);
    }
    replies.into_iter().flatten().collect()
}

/// Writes and scans in turn, and reads of single keys between them.
#[test]
fn a_scan_sees_the_earlier_writes_to_all_keys_and_no_later_one() {
    const KEYS: [&[u8]; 3] = [b"row:0", b"row:1", b"row:2"];
    let cluster = TestCluster::start(3);
    for (at, node) in cluster.nodes.iter().enumerate() {
        let mut requests = Vec::new();
        for number in 0..PAIRS {
            let key = KEYS[slot(number) % KEYS.len()];
            let value = format!("{at}.{number}");
            requests.push(put(2 + 3 * number, key, value.as_bytes()));
            requests.push(get(3 + 3 * number, KEYS[0]));
            let scan = Request::Scan(Scan {
                bound: ScanBound::Prefix(b"row:"),
                ..Scan::default()
            });
            requests.push(request(4 + 3 * number, &scan));
        }
        let address = &node.member.client;
        let replies = pipeline(address, &requests);
        for number in 0..PAIRS {
            let first = format!("{at}.{}", number - number % 3);
            let (status, value) = &replies[slot(1 + 3 * number)];
            assert_eq!((*status, &value[..]), (Status::Ok, first.as_bytes()));
            let (_, page) = &replies[slot(2 + 3 * number)];
            let newest = format!("{at}.{number}");
            let next = format!("{at}.{}", number + 1);
            let holds = |value: &str| {
                let mut entries = ScanEntries::new(page);
                entries.any(|entry| entry.expect("sound").value == value.as_bytes())
            };
            assert!(holds(&newest), "scan {number} through node {at}");
            assert!(!holds(&next), "scan {number} through node {at}");
        }
    }
}

fn slot(number: u32) -> usize {
    usize::try_from(number).expect("small")
}
