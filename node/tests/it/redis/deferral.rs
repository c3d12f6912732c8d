//! Pipelines that need the work budget of several log entries, on both ports.

use bytes::BytesMut;
use kelp_wire::{Comparison, Condition, Operation, Request, Status, Transaction, WriteOptions};

use super::*;
use crate::raw::{self, RawConnection};

/// An entry has the budget to copy or compare such a value 64 times.
const LONG: usize = 1 << 20;

fn set_long(wire: &mut Wire) {
    wire.send_words(&[b"SET", b"long", &vec![b'v'; LONG]]);
    wire.expect("OK");
}

#[test]
fn a_pipeline_of_appends_on_a_follower_has_no_holes() {
    let (cluster, mut wires) = three();
    let leader = cluster.report(0).unwrap().leader.unwrap();
    let wire = &mut wires[usize::from(leader) % 3];
    set_long(wire);
    let mut pipeline = vec!["APPEND long x"; 70];
    let mut replies: Vec<_> = (1..=70).map(|count| format!(":{}", LONG + count)).collect();
    pipeline.extend(["STRLEN long", "SET long short", "GET long", "DEL long"]);
    replies.extend([&format!(":{}", LONG + 70), "OK", "short", ":1"].map(str::to_owned));
    wire.check(&pipeline.join("; "), &replies.join("; "));
}

/// A transaction that uses up the budget of its entry, and sets the counter.
fn costly_put(id: u32, value: &str) -> BytesMut {
    let comparisons = [(); 64].map(|()| Comparison {
        key: b"long",
        condition: Condition::Exists,
    });
    let mut bytes = BytesMut::new();
    Transaction::encode(&comparisons, &[Operation::put("n", value)], &[], &mut bytes)
        .expect("it fits");
    let request = Request::Txn {
        database: 0,
        transaction: Transaction::new(&bytes).expect("it was just encoded"),
        options: WriteOptions::default(),
    };
    raw::request(id, &request)
}

#[test]
fn binary_requests_keep_their_order_over_many_entries() {
    let (cluster, mut wires) = three();
    set_long(&mut wires[0]);
    for node in &cluster.nodes {
        let mut requests = raw::hello();
        let increment = Request::Incr {
            database: 0,
            key: b"n",
            delta: 1,
            options: WriteOptions::default(),
        };
        for id in (10..=80).step_by(10) {
            requests.extend(costly_put(id, "0"));
            requests.extend(costly_put(id + 1, &id.to_string()));
            requests.extend(raw::request(id + 2, &increment));
            requests.extend(raw::get(id + 3, b"n"));
        }
        let mut connection = RawConnection::open(&node.member.client);
        connection.send(&requests);
        for _ in 0..=32 {
            let reply = connection.next().unwrap();
            assert_eq!(reply.status, Status::Ok, "{}: {}", reply.id, reply.text());
            if reply.id % 10 == 3 {
                assert_eq!(reply.text(), (reply.id - 2).to_string());
            }
        }
    }
}
