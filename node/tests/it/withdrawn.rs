//! A write that never left its node is reported as not executed.

use std::time::Duration;

use kelp_wire::Status;

use crate::cluster::TestCluster;
use crate::raw::{RawConnection, put_request, request};

#[test]
fn a_write_that_waits_for_a_link_until_its_deadline_is_surely_not_executed() {
    let cluster = TestCluster::start(3);
    let leader = cluster.wait_for_leader();
    let follower = &cluster.nodes[(leader + 1) % 3];
    let leader_address = &cluster.nodes[leader].member.peer;
    follower.transport.hold_dials(leader_address);
    follower.transport.break_connections(leader_address);

    let put = put_request(b"k", b"v", Some(Duration::from_millis(300)));
    let reply = RawConnection::greeted(&follower.member.client).ask(&request(2, &put));
    assert_eq!(reply.status, Status::Unavailable, "{}", reply.text());
}
