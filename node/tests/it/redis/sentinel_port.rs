//! The port that answers only as Redis Sentinel does.

use std::io::Read as _;

use super::sentinel::agreed;
use super::*;
use crate::socket::Socket;

fn with_ports(count: u16) -> ClusterOptions {
    ClusterOptions::with(|options| options.sentinel_port_count = count)
}

fn sentinel(cluster: &TestCluster, at: usize) -> Wire {
    let address = cluster.nodes[at].resp_sentinel.expect("it has the port");
    Wire::open(&address.to_string())
}

#[test]
fn it_is_a_sentinel_and_has_no_data() {
    let (cluster, _) = alone_with(with_ports(1));
    let mut wire = sentinel(&cluster, 0);
    assert_eq!(agreed(&cluster, std::slice::from_mut(&mut wire)), 0);
    wire.check_part("INFO server", "redis_mode:sentinel\r\n");
    wire.check_part("INFO", "# Sentinel\r\nsentinel_masters:");
    assert_eq!(wire.ask("INFO replication"), "\"\"");
    wire.check_start("ROLE", "[\"sentinel\" [");
    for command in ["GET a", "SET a b", "MULTI", "MONITOR", "CONFIG GET *"] {
        wire.check_start(command, "-ERR unknown command");
    }
    for command in ["PUBLISH a b", "CLIENT TRACKING ON BCAST"] {
        wire.check_start(command, "-ERR the Sentinel port carries no messages");
    }
    wire.check_part("HELLO 3", "\"mode\": \"sentinel\", \"modules\"");
    wire.check("SUBSCRIBE +switch-master", ">[subscribe +switch-master :1]");
    wire.until("SENTINEL MASTER any", "\"flags\": \"master\"");
}

#[test]
fn it_needs_the_login_of_the_redis_port() {
    let mut options = with_ports(1);
    options.logins = true;
    let cluster = TestCluster::start_with(1, options);
    let mut admin = cluster.certified_wire(0, "admin");
    admin.until("ACL SETUSER default off", "OK");
    admin.check("ACL SETUSER app on nopass", "OK");
    let mut wire = sentinel(&cluster, 0);
    wire.check_start("SENTINEL REPLICAS any", "-NOAUTH");
    wire.check("AUTH app any; SENTINEL REPLICAS any", "OK; []");
}

#[test]
fn it_lists_only_sentinel_ports_and_sends_clients_on_without_a_majority() {
    let mut cluster = TestCluster::start_with(3, with_ports(2));
    let [mut ordinary, ..] = wires(&cluster);
    ordinary.until("SENTINEL MASTER any", "\"num-other-sentinels\" \"2\"");
    let (mut wire, other) = (sentinel(&cluster, 0), cluster.nodes[1].resp_sentinel);
    let port = format!("\"port\" \"{}\"", other.unwrap().port());
    let listed = eventually(|| {
        Some(wire.ask("SENTINEL SENTINELS any")).filter(|listed| listed.contains(&port))
    });
    assert_eq!(listed.matches("\"port\"").count(), 1, "{listed}");

    cluster.kill(1);
    cluster.kill(2);
    let address = cluster.nodes[0].resp_sentinel.unwrap().to_string();
    for command in ["HELLO 3\r\n", "SENTINEL MASTER any\r\n"] {
        // A named node closes its clients when it notices the fault, which may reset a connection.
        wait_until(|| {
            let (mut socket, mut start) = (Socket::open(&address), [0; 8]);
            let sent = socket.send(command.as_bytes());
            sent.and_then(|()| socket.read_exact(&mut start)).is_ok() && start == *b"-LOADING"
        });
    }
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
