//! DBSIZE, and the counts of INFO and of the metrics.

use std::collections::BTreeMap;

use super::*;

/// The fields of the named sections of INFO.
fn info(wire: &mut Wire, sections: &str) -> BTreeMap<String, String> {
    let text = wire.ask(&format!("INFO {sections}"));
    let fields = text.lines().filter_map(|line| line.split_once(':'));
    fields
        .map(|(name, value)| (name.into(), value.into()))
        .collect()
}

fn number(wire: &mut Wire, name: &str) -> u64 {
    info(wire, "all")[name].parse().expect("it is a number")
}

/// The parts of a value such as `keys=1,expires=0`.
fn parts(value: &str) -> Vec<(&str, f64)> {
    let parts = value.split(',').map(|part| part.split_once('=').unwrap());
    parts
        .map(|(name, value)| (name, value.parse().unwrap()))
        .collect()
}

#[track_caller]
fn assert_near(value: u64, right: u64) {
    assert!(
        value.abs_diff(right) <= right / 10,
        "{value} is not {right}"
    );
}

#[test]
fn keys_and_bytes_are_right_after_overwrites_a_restart_and_deletes() {
    let (mut cluster, mut wire) = alone();
    let for_keys = |wire: &mut Wire, count: u32, command: &str, suffix: &str| {
        for first in (0..count).step_by(500) {
            let keys = (first..first + 500).map(|number| format!(" key{number:05}{suffix}"));
            let reply = wire.ask(&format!("{command}{}", keys.collect::<String>()));
            assert!(!reply.starts_with('-'), "{reply}");
        }
    };
    for _ in 0..2 {
        for_keys(&mut wire, 20_000, "MSET", " 0123456789");
    }
    for count in 1..=5 {
        wire.send_words(&[b"RPUSH", b"uploads", &vec![b'x'; 200_000]]);
        wire.expect(&format!(":{count}"));
    }
    wire.check("EXPIRE uploads 1000", ":1");
    // A record has 20 bytes besides its key and value.
    let bytes = 1_000_000 + 20_000 * 38;
    for is_restarted in [false, true] {
        if is_restarted {
            cluster.restart(0);
            wire = cluster.wire(cluster.wait_for_leader());
        }
        wire.check("DBSIZE", ":20001");
        wire.until("INFO keyspace", ",expires=1,");
        wait_until(|| number(&mut wire, "used_memory").abs_diff(bytes) < bytes / 10);
        let keys = cluster.metric(0, "kelp_data_keys{database=\"0\"}");
        assert_near(keys, 20_001);
        wire.check_part(
            "INFO keyspace",
            &format!("db0:keys={keys},expires=1,avg_ttl=9"),
        );
        assert_near(cluster.metric(0, "kelp_data_bytes"), bytes);
    }
    for_keys(&mut wire, 19_500, "DEL", "");
    wire.until("INFO keyspace", "db0:keys=501,expires=1,");
    assert_near(number(&mut wire, "used_memory"), 1_000_000 + 500 * 38);
}

#[test]
fn traffic_is_counted_in_bytes_and_as_a_rate() {
    let (cluster, mut wire) = alone();
    wire.check("CONFIG RESETSTAT", "OK");
    let value = "v".repeat(50_000);
    wire.check(&format!("SET k {value}"), "OK");
    wire.check("GET k; GET k", &format!("{value}; {value}"));
    let fields = info(&mut wire, "stats");
    for (name, direction, bytes) in [
        ("total_net_input_bytes", "received", 50_000),
        ("total_net_output_bytes", "sent", 100_000),
    ] {
        assert_near(fields[name].parse().unwrap(), bytes);
        let name = format!("kelp_resp_network_bytes_total{{direction=\"{direction}\"}}");
        assert_near(cluster.metric(0, &name), bytes);
    }
    // The window is shorter than two seconds, unless the node stalls.
    wait_until(|| {
        let [lines, replies] = ["PING", "PONG"].map(|word| vec![word; 2_000].join("; "));
        wire.check(&lines, &replies);
        number(&mut wire, "instantaneous_ops_per_sec") >= 1_000
    });
    wait_until(|| number(&mut wire, "instantaneous_ops_per_sec") < 1_000);
}

/// The commands of a scrape by `redis_exporter`, and the fields behind the panels of its dashboard.
#[test]
fn redis_exporter_finds_what_its_dashboard_shows() {
    let (_cluster, mut wire) = alone();
    let sizes = ["used_memory", "used_memory_dataset"].map(|name| number(&mut wire, name));
    assert_eq!(sizes, [1, 0]);
    wire.check(
        "SET k v EX 100; GET k; CLIENT SETNAME redis_exporter",
        "OK; v; OK",
    );
    wire.check_part("CONFIG GET *", r#""databases" "16""#);
    for line in ["LATENCY LATEST", "LATENCY HISTOGRAM", "SLOWLOG GET 1"] {
        wire.check_start(line, "[");
    }
    wire.check_start("SLOWLOG LEN", ":");
    let fields = info(&mut wire, "ALL");
    for name in [
        "uptime_in_seconds",
        "connected_clients",
        "blocked_clients",
        "used_memory",
        "maxmemory",
        "keyspace_hits",
        "keyspace_misses",
        "total_net_input_bytes",
        "total_net_output_bytes",
        "expired_keys",
        "evicted_keys",
        "rejected_connections",
        "instantaneous_ops_per_sec",
        "instantaneous_input_kbps",
        "instantaneous_output_kbps",
        "connected_slaves",
    ] {
        assert!(fields[name].parse::<f64>().is_ok(), "{name}");
    }
    // The exporter finds these by the title of their section, and their parts by position.
    for (section, name, first_parts) in [
        ("Keyspace", "db0", ["keys", "expires", "avg_ttl"]),
        (
            "Commandstats",
            "cmdstat_get",
            ["calls", "usec", "usec_per_call"],
        ),
        (
            "Latencystats",
            "latency_percentiles_usec_get",
            ["p50", "p99", "p99.9"],
        ),
    ] {
        wire.check_part("INFO ALL", &format!("# {section}\r\n"));
        assert!(info(&mut wire, section).contains_key(name), "{name}");
        let names = parts(&fields[name]).into_iter().map(|(name, _)| name);
        assert!(names.take(3).eq(first_parts), "{name}");
    }
    assert!(!wire.ask("INFO").contains("Latencystats"));
}
