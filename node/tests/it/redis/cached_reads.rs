//! Reads that run on the connection's task, and so need no thread that may block.

use super::*;

/// Adds 50 numbers to a hash, a list, a sorted set and a stream.
const FILL: &str = "for n = ARGV[1] + 1, ARGV[1] + 50 do \
    redis.call('hset', 'h', n, n) redis.call('rpush', 'l', n) \
    redis.call('zadd', 'z', n, n) redis.call('xadd', 'x', n, 'f', n) end";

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
