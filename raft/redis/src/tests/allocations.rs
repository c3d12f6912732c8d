//! Counts the allocations of reads.

use kelp_wire::RespVersion;

use crate::testing::{Server, last_without, split};
use crate::{Context, Overlay, Reply, Request, Rules};

fn server() -> Server {
    let mut server = Server::at(last_without(Rules::has_pages));
    for line in ["set s# v", "hset h f# v", "rpush l #", "xadd x * f #"] {
        server.run_each(line, 0..200);
    }
    server
}

fn read(server: &Server, request: &Request) -> Reply {
    let mut overlay = Overlay::default();
    let context = Context::new(&server.store, &mut overlay, server.environment, 0);
    context.execute(request).unwrap().reply
}

#[test]
fn a_read_allocates_nothing_for_a_row() {
    let server = server();
    let limits = [
        ("get s7", 0),
        ("hget h f7", 1),
        ("lrange l 0 9", 3),
        ("lrange l 0 99", 6),
        // The reply to an entry is two arrays.
        ("xrange x - + count 100", 221),
    ];
    let counts = limits.map(|(line, _)| {
        let request = Request::command(split(line), RespVersion::V2);
        // The first read makes the rows of the store shareable, which allocates.
        assert!(!matches!(
            read(&server, &request),
            Reply::Error(_) | Reply::Null
        ));
        let counted = allocation_counter::measure(|| drop(read(&server, &request)));
        (line, counted.count_total)
    });
    let mut pairs = counts.iter().zip(limits);
    assert!(pairs.all(|(count, limit)| count.1 <= limit.1), "{counts:?}");
}

#[test]
fn a_result_that_shared_tables_take_over_the_limit_is_refused_without_its_memory() {
    let doubled = "local t = {('x'):rep(1e4)} for i = 1, 15 do t = {t, t} end";
    for code in [
        "local t = {} t[1] = t t[2] = t return t".to_owned(),
        "local t = {map = {}} t.map[t] = t return t".to_owned(),
        format!("{doubled} return t"),
        format!("{doubled} return cjson.encode(t)"),
        format!("{doubled} return cmsgpack.pack(t)"),
        "local t, s = {}, ('x'):rep(1e6) for i = 1, 99 do t[i] = s end return table.concat(t)"
            .into(),
    ] {
        let (mut server, mut reply) = (Server::new(), String::new());
        let line = format!("eval \"{code}\" 0");
        let counted = allocation_counter::measure(|| reply = server.run(&line));
        assert_eq!(
            reply,
            "-ERR script exceeded the memory limit; nothing was changed"
        );
        assert!(
            counted.bytes_max < 16 << 20,
            "{code}: {}",
            counted.bytes_max
        );
    }
}
