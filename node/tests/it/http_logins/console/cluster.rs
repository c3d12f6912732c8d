//! What the console's API shows of a cluster of three.

use super::*;

/// The answer of the node at `at`, once `holds` is true of it.
fn seen(cluster: &TestCluster, at: usize, holds: impl Fn(&Value) -> bool) -> Value {
    eventually(|| {
        let http = Http::open(&cluster.nodes[at].member.http);
        let answer = http.send(&format!("{CLUSTER}?series=requests,term"), PAGE, "");
        assert_eq!(answer.status, 200, "{answer:?}");
        Some(answer.json()).filter(&holds)
    })
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn has_event(answer: &Value, kind: &str, node: &Value) -> bool {
    list(&answer["events"])
        .iter()
        .any(|event| event["kind"] == kind && event["node"] == *node)
}

fn has_samples(member: &Value) -> bool {
    list(&member["samples"]["series"]["term"])
        .iter()
        .any(Value::is_u64)
}

#[test]
fn a_follower_shows_all_nodes_and_then_the_failover() {
    let mut cluster = TestCluster::start(3);
    let leader = cluster.wait_for_leader();
    let (follower, killed) = ((leader + 1) % 3, json!(cluster.nodes[leader].id.get()));
    let before = seen(&cluster, follower, |answer| {
        answer["health"] == "healthy" && list(&answer["members"]).iter().all(has_samples)
    });
    for (member, node) in list(&before["members"]).iter().zip(&cluster.nodes) {
        assert!(member["disk"]["log_bytes"].as_u64() > Some(0), "{member}");
        assert!(has_event(&before, "started", &member["id"]), "{before}");
        if member["id"] != before["node"] {
            assert_eq!(member["console"], format!("http://{}/", node.member.http));
        }
    }

    cluster.kill(leader);
    let after = seen(&cluster, follower, |answer| {
        let next = &answer["status"]["leader"];
        *next != killed
            && has_event(answer, "leader", next)
            && has_event(answer, "down", &killed)
            && answer["status"]["nodes"][leader]["state"] == "down"
    });
    assert_eq!(
        (&after["health"], &after["status"]["can_lose"]),
        (&json!("degraded"), &json!(0))
    );
    let warning = format!("node {killed} does not answer: ");
    let mut warnings = list(&after["warnings"]).iter().filter_map(Value::as_str);
    assert!(warnings.any(|line| line.starts_with(&warning)), "{after}");
    assert!(after["members"][leader]["disk"].is_null() && has_samples(&after["members"][leader]));
}

#[test]
fn a_member_that_dies_before_its_first_heartbeat_arrives_is_down_until_it_is_back() {
    let mut cluster = TestCluster::configured(3, |options| options.udp_blocked = true);
    let leader = cluster.wait_for_leader();
    let (follower, killed) = ((leader + 1) % 3, json!(cluster.nodes[leader].id.get()));
    cluster.kill(leader);
    let down = seen(&cluster, follower, |answer| {
        has_event(answer, "down", &killed)
    });
    assert!(!has_event(&down, "up", &killed), "{down}");
    cluster.start_node(leader);
    seen(&cluster, follower, |answer| {
        has_event(answer, "up", &killed)
    });
}

#[test]
fn a_client_cannot_ask_for_the_report_between_nodes() {
    let cluster = TestCluster::start(2);
    let follower = cluster.client(1 - cluster.wait_for_leader());
    let (request, options) = (r#"{"recent_seconds":5}"#, long_timeout());
    // The leader would answer it, although the client's right to metrics was not checked.
    let refused = block_on(follower.change_members(request, &options));
    let refused = refused.expect_err("it is not forwarded").to_string();
    assert!(refused.contains("not a change of members"), "{refused}");
}
