//! Open connections whose user changes.

use super::*;

#[test]
fn a_connection_is_closed_when_it_loses_its_user() {
    let (cluster, mut admin) = closed();
    for change in ["SETUSER u off", "SETUSER u resetpass", "DELUSER u"] {
        let mut idle = user(&mut admin, &cluster, "u", "+@all ~*");
        let mut blocked = user(&mut admin, &cluster, "u", "+@all");
        blocked.start("BLPOP q 0");
        admin.until("INFO clients", "blocked_clients:1");
        assert!(!admin.ask(&format!("ACL {change}")).starts_with('-'));
        assert_eq!(idle.next(), None, "{change}");
        assert_eq!(blocked.rest(), [NO_LOGIN], "{change}");
    }
}

#[test]
fn a_connection_does_not_keep_what_its_user_may_no_longer_do() {
    let (cluster, mut admin) = closed();
    let mut blocked = user(&mut admin, &cluster, "u", "+@all +monitor ~*");
    let mut subscriber = user(&mut admin, &cluster, "u", "on");
    let mut monitor = user(&mut admin, &cluster, "u", "on");
    subscriber.check("SUBSCRIBE c", "[subscribe c :1]");
    blocked.start("BLPOP q 0");
    admin.until("INFO clients", "blocked_clients:1");
    monitor.check("MONITOR", "OK");

    admin.check("ACL SETUSER u resetkeys ~a:*", "OK");
    admin.check("RPUSH q v; PUBLISH c m", ":1; :1");
    assert_eq!(monitor.next(), None);
    blocked.expect(NO_KEY);
    blocked.check("PING", "PONG");
    subscriber.expect("[message c m]");

    admin.check("ACL SETUSER u -subscribe", "OK");
    assert_eq!(subscriber.next(), None);
    admin.check("LLEN q", ":1");
}

#[test]
fn a_follower_that_has_not_applied_a_revocation_serves_neither_reads_nor_writes() {
    let cluster = TestCluster::start_with(3, with_logins());
    let at = cluster.wait_for_leader();
    let (leader, follower) = (&cluster.nodes[at], &cluster.nodes[(at + 1) % 3]);
    let mut admin = close(&cluster, at);
    let mut writer = user_at(&mut admin, &follower.resp, "u", "+@all ~*");
    let mut reader = user_at(&mut admin, &follower.resp, "u", "on");
    writer.check("SET k old; GET k", "OK; old");

    leader.transport.hold_dials(&follower.member.peer);
    leader.transport.break_connections(&follower.member.peer);
    admin.check("ACL SETUSER u resetkeys", "OK");
    reader.start("GET k");
    writer.check_start("SET k new", "-");
    leader.transport.allow_dials(&follower.member.peer);

    reader.expect_start("-");
    reader.until("GET k", NO_KEY);
    admin.check("GET k", "old");
}

#[test]
fn a_node_without_a_leader_reports_but_lets_no_client_affect_others() {
    let mut cluster = TestCluster::start_with(3, with_logins());
    let at = cluster.wait_for_leader();
    let mut admin = close(&cluster, at);
    cluster.kill((at + 1) % 3);
    cluster.kill((at + 2) % 3);
    for command in ["PUBLISH c m", "SUBSCRIBE c", "MONITOR", "CLIENT KILL ID 9"] {
        admin.check_start(command, "-TRYAGAIN no leader");
    }
    admin.check_part("MEMORY DOCTOR", "This node stores");
}

#[test]
fn a_certificate_is_legacy_as_before_but_not_by_losing_its_user() {
    let options = ClusterOptions::with(|options| options.tls_only = true);
    let cluster = TestCluster::start_with(1, options);
    let mut old = cluster.certified_wire(0, "old");
    old.check("AUTH default any; ACL WHOAMI", "OK; legacy");
    old.until("ACL SETUSER app on cert=app", "OK");
    let mut app = cluster.certified_wire(0, "app");
    app.check("ACL WHOAMI", "app");
    old.check("ACL DELUSER app", ":1");
    assert_eq!(app.next(), None);
    // It is not part of the logged request, where it would be refused.
    old.check("MULTI; SET k v; ACL HELP", "OK; QUEUED; QUEUED");
    old.check_part("EXEC", "SETUSER");
}
