//! Admission to the Redis port, and the errors that close a connection.

use super::*;
use crate::raw::{RawConnection, metric, until_stalled};

fn until_close(address: &str, bytes: &[u8]) -> Vec<String> {
    let mut wire = Wire::open(address);
    wire.send(bytes);
    wire.rest()
}

#[test]
fn a_port_that_speaks_tls_only_says_so_to_a_client_without_it() {
    let options = ClusterOptions::with(|options| options.tls_only = true);
    let cluster = TestCluster::start_with(1, options);
    let replies = until_close(&cluster.nodes[0].resp, b"PING\r\n");
    assert_eq!(replies.len(), 1, "{replies:?}");
    assert!(replies[0].contains("speaks TLS only"), "{replies:?}");
}

#[test]
fn a_client_that_reads_no_replies_is_not_buffered_without_end() {
    const BUDGET: usize = 1 << 20;
    let cluster = TestCluster::configured(1, |options| options.limits.held_bytes_max = BUDGET);
    let node = &cluster.nodes[0];
    let mut wire = Wire::open(&node.resp);
    let value = vec![b'v'; 100_000];
    wire.send_words(&[b"SET", b"k", &value]);
    assert_eq!(wire.next().as_deref(), Some("OK"));
    let gets = 1_000;
    wire.send(&encode(&[b"GET", b"k"]).repeat(gets));
    let served = "kelp_resp_commands_total{command=\"get\"}";
    let (before, held_max) = until_stalled(&node.member.http, served);
    assert!(before < gets as u64, "{before} served");
    assert!(held_max < 4 * BUDGET as u64, "{held_max} held");
    let mut answered = 0;
    for _ in 0..gets {
        let reply = wire.next().expect("every command has a reply");
        answered += usize::from(reply.len() > value.len());
    }
    assert!(answered > 0);
}

#[test]
fn half_sent_commands_do_not_hold_the_memory_budget_of_others() {
    let cluster = TestCluster::configured(1, |options| {
        options.limits.held_bytes_max = 1 << 20;
        options.frame_seconds = Some(4);
    });
    let node = &cluster.nodes[0];
    let mut half = b"*3\r\n$3\r\nSET\r\n$1\r\nx\r\n$1000000\r\n".to_vec();
    half.resize(400_000, b'v');
    let mut stuck = Vec::new();
    for _ in 0..8 {
        let mut wire = Wire::open(&node.resp);
        wire.send(&half);
        stuck.push(wire);
    }
    let ahead = "kelp_resp_read_ahead_bytes";
    wait_until(|| metric(&node.member.http, ahead) == 3_200_000);
    stuck.truncate(4);
    let mut wire = Wire::open(&node.resp);
    assert_eq!(wire.ask("SET k v"), "OK");
    assert_eq!(wire.ask("GET k"), "\"v\"");
    for mut wire in stuck {
        assert!(wire.rest()[0].contains("not complete within 4 s"));
    }
}

#[test]
fn clients_of_another_protocol_hear_that_and_are_counted() {
    let cluster = TestCluster::start(1);
    let node = &cluster.nodes[0];
    let refused = "kelp_client_refused_connections_total{reason=\"protocol\"}";
    assert_eq!(metric(&node.member.http, refused), 0);
    // The first byte of a frame of the binary protocol.
    let replies = until_close(&node.resp, &[0xA1; 64]);
    assert!(
        replies[0].contains("speaks the protocol of Redis"),
        "{replies:?}"
    );
    assert_eq!(replies.len(), 1);
    assert_eq!(metric(&node.member.http, refused), 1);
    let hello = [0x16, 3, 1, 0, 5];
    assert_eq!(until_close(&node.resp, &hello), [""; 0]);
    // The metric is updated shortly after the connection closes.
    wait_until(|| metric(&node.member.http, refused) == 2);
    let request = b"SSH-2.0-client\r\n";
    let mut client = RawConnection::open(&node.member.client);
    client.send(request);
    let replies = client.rest();
    assert!(replies[0].text().contains("magic"), "{replies:?}");
    assert_eq!(metric(&node.member.http, refused), 3);
}
