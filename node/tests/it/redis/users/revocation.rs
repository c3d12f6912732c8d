//! Open connections whose user changes.

use super::*;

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
    let mut again = cluster.certified_wire(0, "app");
    again.check_start("GET k", "-NOAUTH");
    old.check("ACL SETUSER legacy cert=app", "OK");
    again.check("ACL WHOAMI", "legacy");
    // It is not part of the logged request, where it would be refused.
    old.check("MULTI; SET k v; ACL HELP", "OK; QUEUED; QUEUED");
    old.check_part("EXEC", "SETUSER");
}
