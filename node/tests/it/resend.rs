//! A forwarded write is applied once and answered, even if the leader's reply is lost.

use std::thread::{self, JoinHandle};

use kelp_client::{ClientError, Deleted};

use crate::cluster::{TestCluster, block_on, eventually};

/// A delete that the leader executed, but whose reply does not reach the forwarding follower. It
/// must report that the key existed; a second execution would not.
struct Delete {
    cluster: TestCluster,
    leader: usize,
    follower: usize,
    outcome: JoinHandle<Result<Deleted, ClientError>>,
}

impl Delete {
    /// `applies` says whether the follower keeps receiving the log.
    fn start(applies: bool) -> Self {
        let cluster = TestCluster::start(3);
        let [leader, follower, other] = cluster.roles();
        cluster.put(follower, "k");

        let [leader_address, follower_address] =
            [leader, follower].map(|at| cluster.nodes[at].member.peer.as_str());
        if !applies {
            let transport = &cluster.nodes[leader].transport;
            transport.hold_dials(follower_address);
            transport.break_connections(follower_address);
        }
        let transport = &cluster.nodes[follower].transport;
        transport.hold_replies(leader_address);
        // The node must resend it, not the client.
        let client = cluster.client_of([follower], false);
        let outcome = thread::spawn(move || block_on(client.delete("k")));
        eventually(|| {
            let found = block_on(cluster.client(other).get("k")).ok()?;
            found.is_none().then_some(())
        });
        Self {
            cluster,
            leader,
            follower,
            outcome,
        }
    }

    fn existed(self) -> bool {
        let deleted = self.outcome.join().expect("no panic");
        deleted.expect("the outcome is known").existed
    }
}

#[test]
fn a_write_is_answered_when_its_node_has_applied_it() {
    assert!(Delete::start(true).existed());
}

#[test]
fn a_sub_batch_sent_again_after_a_broken_link_is_applied_once() {
    let delete = Delete::start(false);
    assert!(!delete.outcome.is_finished(), "nobody could tell");
    let nodes = &delete.cluster.nodes;
    let (leader, follower) = (&nodes[delete.leader], &nodes[delete.follower]);
    follower.transport.break_connections(&leader.member.peer);
    leader.transport.allow_dials(&follower.member.peer);
    assert!(delete.existed());
}

#[test]
fn a_sub_batch_sent_again_after_a_leader_change_is_applied_once() {
    let mut delete = Delete::start(false);
    assert!(!delete.outcome.is_finished(), "nobody could tell");
    delete.cluster.kill(delete.leader);
    assert!(delete.existed());
}
