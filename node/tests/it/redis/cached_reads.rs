//! Reads that run on the connection's task, and so need no thread that may block.

use super::*;

/// Adds 50 numbers to a hash, a list, a sorted set and a stream.
const FILL: &str = "for n = ARGV[1] + 1, ARGV[1] + 50 do \
    redis.call('hset', 'h', n, n) redis.call('rpush', 'l', n) \
    redis.call('zadd', 'z', n, n) redis.call('xadd', 'x', n, 'f', n) end";

const READS: &str = "HGET h 7; LRANGE l 0 999; HGETALL h; ZRANGE z 0 999; XRANGE x - +; \
    XREAD COUNT 2 STREAMS x 0; OBJECT ENCODING l; MGET a b; LLEN h; MULTI; LRANGE l 0 1; EXEC";

/// Adds the elements 1 to 1,000. Unoptimised and on a busy machine, one script would pass its deadline.
fn fill(wire: &mut Wire) {
    wire.until("SET a 1", "OK");
    for before in (0..1_000).step_by(50) {
        wire.send_words(&[
            b"EVAL",
            FILL.as_bytes(),
            b"0",
            before.to_string().as_bytes(),
        ]);
        wire.expect("nil");
    }
}

fn replies(wire: &mut Wire, lines: &str) -> Vec<String> {
    wire.start(lines);
    lines.split("; ").map(|_| wire.next().unwrap()).collect()
}

#[test]
fn cached_collections_are_read_while_no_thread_for_disk_reads_is_free() {
    for count in [1, 3] {
        let mut cluster = TestCluster::start(count);
        let executor = cluster.restart_holdable(0);
        let mut wire = cluster.wire(0);
        fill(&mut wire);
        let found = replies(&mut wire, READS);
        executor.hold_blocking_work();
        assert_eq!(replies(&mut wire, READS), found);
        let errors: Vec<_> = found.iter().filter(|it| it.starts_with('-')).collect();
        assert!(matches!(errors[..], [only] if only.starts_with("-WRONGTYPE")));
        assert_eq!(found[0], "\"7\"");
        assert!(found[1..5].iter().all(|reply| reply.contains("\"1000\"")));
        executor.release();
    }
}

#[test]
fn direct_reads_follow_the_writes_and_the_database_of_their_connection() {
    let (_cluster, mut wire) = alone();
    wire.until("HSET h f 0", ":");
    wire.check(
        "HGET h f; HSET h f 1; HGET h f; SELECT 1; HGET h f; SELECT 0; HGET h f",
        "0; :0; 1; OK; nil; OK; 1",
    );
    wire.check("SELECT 1; HGET h f; SELECT 0; HGET h f", "OK; nil; OK; 1");
    wire.check("CONFIG RESETSTAT; HGET h f; HGET h g", "OK; 1; nil");
    wire.check_start("LLEN h", "-WRONGTYPE");
    wire.check_part("INFO commandstats", "cmdstat_hget:calls=2,");
    wire.check_part("INFO errorstats", "errorstat_WRONGTYPE:count=1");
}

#[test]
fn pipelines_of_costly_reads_take_turns_on_one_thread() {
    const COUNT: usize = 100;
    let (cluster, mut first) = alone();
    fill(&mut first);
    let mut second = cluster.wire(0);
    second.check("LPOS l x; CONFIG RESETSTAT", "nil; OK");
    // Each pipeline is parsed from one read of its socket, and has only short replies.
    let pipeline = ["LPOS l x"; COUNT].join("; ") + "; INFO commandstats";
    let paused = cluster.nodes[0].pause_tasks();
    first.start(&pipeline);
    second.start(&pipeline);
    drop(paused);
    for mut wire in [first, second] {
        wire.expect(&["nil"; COUNT].join("; "));
        let info = wire.next().unwrap();
        let (_, rest) = info.split_once("cmdstat_lpos:calls=").expect(&info);
        let calls: usize = rest.split(',').next().unwrap().parse().unwrap();
        assert!(calls > COUNT * 3 / 2, "{info}");
    }
}

const GET: &str = "EVAL return(redis.call('get',KEYS[1])) 1 a";

#[test]
fn scripts_that_read_need_no_thread_and_keep_their_place_among_writes() {
    let writes = "EVAL if(ARGV[1]=='w')then(redis.call)('incr','a')end 0";
    for count in [1, 3] {
        let mut cluster = TestCluster::start(count);
        let executor = cluster.restart_holdable(0);
        let mut wire = cluster.wire(0);
        wire.until("SET a 1", "OK");
        wire.check(&format!("{GET}; {writes} r"), "1; nil");
        executor.hold_blocking_work();
        wire.check(
            &format!("{GET}; {GET}; INCR a; {GET}; GET a; {writes} r; {writes} w; {GET}; GET a"),
            "1; 1; :2; 2; 2; nil; nil; 3; 3",
        );
        executor.release();
        let long = "EVAL for\tn=1,1e6\tdo\tend\treturn(7) 0";
        wire.check(&format!("{long}; {GET}"), ":7; 3");
    }
}
