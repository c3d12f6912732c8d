//! Open connections whose user changes.

use super::*;

#[test]
fn a_connection_is_closed_when_it_loses_its_user() {
    closed(with_logins(), async |mut admin, cluster| {
        for change in ["SETUSER u off", "SETUSER u resetpass", "DELUSER u"] {
            let mut idle = user(&mut admin, cluster, "u", "+@all ~*").await;
            let mut blocked = user(&mut admin, cluster, "u", "+@all").await;
            blocked.start("BLPOP q 0").await;
            admin.until("INFO clients", "blocked_clients:1").await;
            assert!(!admin.ask(&format!("ACL {change}")).await.starts_with('-'));
            assert_eq!(idle.next().await, None, "{change}");
            assert_eq!(blocked.rest().await, [NO_LOGIN], "{change}");
        }
    });
}

#[test]
fn a_connection_does_not_keep_what_its_user_may_no_longer_do() {
    closed(with_logins(), async |mut admin, cluster| {
        let mut blocked = user(&mut admin, cluster, "u", "+@all +monitor ~*").await;
        let mut subscriber = user(&mut admin, cluster, "u", "on").await;
        let mut monitor = user(&mut admin, cluster, "u", "on").await;
        subscriber.check("SUBSCRIBE c", "[subscribe c :1]").await;
        blocked.start("BLPOP q 0").await;
        admin.until("INFO clients", "blocked_clients:1").await;
        monitor.check("MONITOR", "OK").await;

        admin.check("ACL SETUSER u resetkeys ~a:*", "OK").await;
        admin.check("RPUSH q v; PUBLISH c m", ":1; :1").await;
        assert_eq!(monitor.next().await, None);
        blocked.expect(NO_KEY).await;
        blocked.check("PING", "PONG").await;
        subscriber.expect("[message c m]").await;

        admin.check("ACL SETUSER u -subscribe", "OK").await;
        assert_eq!(subscriber.next().await, None);
        admin.check("LLEN q", ":1").await;
    });
}

#[test]
fn a_follower_that_has_not_applied_a_revocation_serves_neither_reads_nor_writes() {
    let cluster = TestCluster::start_with(3, with_logins());
    let at = cluster.wait_for_leader();
    let (leader, follower) = (&cluster.nodes[at], &cluster.nodes[(at + 1) % 3]);
    runtime().block_on(async {
        let mut admin = close(&cluster, at).await;
        let mut writer = user_at(&mut admin, &follower.resp, "u", "+@all ~*").await;
        let mut reader = user_at(&mut admin, &follower.resp, "u", "on").await;
        writer.check("SET k old; GET k", "OK; old").await;

        leader.transport.hold_dials(&follower.member.peer);
        leader.transport.break_connections(&follower.member.peer);
        admin.check("ACL SETUSER u resetkeys", "OK").await;
        reader.start("GET k").await;
        writer.check_start("SET k new", "-").await;
        leader.transport.allow_dials(&follower.member.peer);

        reader.expect_start("-").await;
        reader.until("GET k", NO_KEY).await;
        admin.check("GET k", "old").await;
    });
}

#[test]
fn a_node_without_a_leader_reports_but_lets_no_client_affect_others() {
    let (mut cluster, runtime) = (TestCluster::start_with(3, with_logins()), runtime());
    let at = cluster.wait_for_leader();
    let mut admin = runtime.block_on(close(&cluster, at));
    cluster.kill((at + 1) % 3);
    cluster.kill((at + 2) % 3);
    runtime.block_on(async {
        for command in ["PUBLISH c m", "SUBSCRIBE c", "MONITOR", "CLIENT KILL ID 9"] {
            admin.check_start(command, "-TRYAGAIN no leader").await;
        }
        admin.check_part("MEMORY DOCTOR", "This node stores").await;
    });
}

#[test]
fn a_certificate_is_legacy_as_before_but_not_by_losing_its_user() {
    let options = ClusterOptions::with(|options| options.tls_only = true);
    let cluster = TestCluster::start_with(1, options);
    runtime().block_on(async {
        let mut old = Wire::with_certificate(&cluster, 0, "old").await;
        old.check("AUTH default any; ACL WHOAMI", "OK; legacy")
            .await;
        old.until("ACL SETUSER app on cert=app", "OK").await;
        let mut app = Wire::with_certificate(&cluster, 0, "app").await;
        app.check("ACL WHOAMI", "app").await;
        old.check("ACL DELUSER app", ":1").await;
        assert_eq!(app.next().await, None);
        // It is not part of the logged request, where it would be refused.
        old.check("MULTI; SET k v; ACL HELP", "OK; QUEUED; QUEUED")
            .await;
        old.check_part("EXEC", "SETUSER").await;
    });
}
