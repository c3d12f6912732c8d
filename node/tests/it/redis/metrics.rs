//! The metrics and `kelp top` see the reads, writes and failures of both ports.

use bytes::Bytes;
use kelp_client::WatchOptions;
use kelp_test_kit::Run;
use serde_json::Value;

use super::*;
use crate::raw::metric;

/// Reads, writes and waits that were answered; then reads and writes that were timed.
fn by_kind(http: &str, port: &str) -> [u64; 5] {
    let value = |family: &str, kind: &str| {
        let name = format!("kelp_node_{family}{{port=\"{port}\",kind=\"{kind}\"}}");
        metric(http, &name)
    };
    [
        value("requests_total", "read"),
        value("requests_total", "write"),
        value("requests_total", "wait"),
        value("request_duration_seconds_count", "read"),
        value("request_duration_seconds_count", "write"),
    ]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn reads_and_writes_of_both_ports_are_timed_and_waits_are_not() {
    let cluster = TestCluster::start(1);
    let (http, client) = (&cluster.nodes[0].member.http, cluster.client(0));
    let mut wire = cluster.wire(0);
    wire.until("CONFIG SET maxmemory 0", "OK");
    wire.check("SET a 1; GET a; HGET h f", "OK; 1; nil");
    wire.check("MULTI; INCR a; EXEC", "OK; QUEUED; [:2]");
    wire.check("MULTI; GET a; EXEC", "OK; QUEUED; [2]");
    wire.check("XREAD STREAMS s 0; PING", "nil; PONG");
    wire.check("BLPOP q 0.01; XREAD BLOCK 10 STREAMS s $", "nil; nil");
    assert_eq!(by_kind(http, "redis"), [4, 2, 2, 4, 2]);

    client.put("b", "1").await.expect("executed");
    client.get("b").await.expect("served");
    let read = vec![Bytes::from("HLEN"), Bytes::from("h")];
    client.redis(0, &[read]).await.expect("served");
    let mut watch = client.watch(WatchOptions::key("b"));
    watch.next().await.expect("served");
    assert_eq!(by_kind(http, "client"), [2, 1, 1, 2, 1]);
    let released = "kelp_client_request_duration_seconds_count";
    for operation in ["txn", "watch"] {
        let name = format!("{released}{{op=\"{operation}\"}}");
        assert_eq!(metric(http, &name), 1, "{name}");
    }
}

#[test]
fn top_shows_the_rates_latencies_and_errors_of_redis_clients() {
    let cluster = TestCluster::start(1);
    let kelp = cluster.kelp();
    let is_shown = |node: &Value| {
        let fields = [
            "/reads_per_second",
            "/writes_per_second",
            "/p99_ms",
            "/read_p99_ms",
            "/write_p99_ms",
            "/errors_per_second/bad_request",
        ];
        let number = |field: &&str| node.pointer(field).and_then(Value::as_f64);
        fields.iter().all(|field| number(field) > Some(0.0))
    };
    let mut wire = cluster.wire(0);
    let top = thread::spawn(move || {
        eventually(|| {
            let line = "top --times 1 --every 200ms -o json";
            let text = Some(kelp.run(line)).filter(Run::is_success)?.output;
            let nodes: Value = serde_json::from_str(&text).expect("it is JSON");
            is_shown(&nodes[0]).then_some(())
        });
    });
    while !top.is_finished() {
        for command in ["SET a b", "GET a", "INCR a"] {
            wire.ask(command);
        }
    }
    top.join().unwrap();
}
