//! The port that answers only as Redis Sentinel does.

use super::sentinel::agreed;
use super::*;

fn with_ports(count: u16) -> ClusterOptions {
    ClusterOptions::with(|options| options.sentinel_port_count = count)
}

fn sentinel(cluster: &TestCluster, at: usize) -> Wire {
    let address = cluster.nodes[at].resp_sentinel.expect("it has the port");
    Wire::open(&address.to_string())
}

#[test]
fn its_subscribers_get_the_events_of_a_switch_and_nothing_else() {
    let mut cluster = TestCluster::start_with(3, with_ports(3));
    let mut ordinary = wires(&cluster);
    let mut sentinels = [0, 1, 2].map(|at| sentinel(&cluster, at));
    let old = agreed(&cluster, &mut sentinels);
    let at = usize::from(old == 0);
    let [mut all, mut node_redis] = [at; 2].map(|at| sentinel(&cluster, at));
    // The events for this name would come first, and send clients to its further words.
    sentinels[at].send_words(&[b"SENTINEL", b"GET-MASTER-ADDR-BY-NAME", b"a 192.0.2.1 1"]);
    sentinels[at].expect_start("[");
    // The events need no rule about channels.
    ordinary[at].check("ACL SETUSER app on nopass +@all", "OK");
    all.check("AUTH app any", "OK");
    all.check("PSUBSCRIBE *", "[psubscribe * :1]");
    node_redis.check("PSUBSCRIBE [-+]sdown", "[psubscribe [-+]sdown :1]");
    ordinary[old].check("PUBLISH news a", ":0");
    ordinary[at].check("MULTI; PUBLISH news b; EXEC", "OK; QUEUED; [:0]");

    cluster.kill(old);
    let from = cluster.nodes[old].resp.replace(':', " ");
    node_redis.expect(&format!("[pmessage [-+]sdown +sdown master orders {from}]"));
    let port = from.split_once(' ').unwrap().1;
    let master = sentinels[at].ask("SENTINEL MASTER orders");
    assert!(!master.contains(&format!("\"{port}\"")), "{master}");
    all.expect(&format!(
        "[pmessage * +sdown master orders {from}]; \
         [pmessage * +odown master orders {from} #quorum 2/2]"
    ));
    all.expect_start(&format!(
        "[\"pmessage\" \"*\" \"+switch-master\" \"orders {from} "
    ));
}
