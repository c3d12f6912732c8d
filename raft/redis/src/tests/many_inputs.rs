//! The work of a command grows with the number of its sources, and not with its square.

use crate::Reply;
use crate::testing::{Server, numbered, split};

const MEMBER_COUNT: usize = 20;

/// Sources `s0`, `s1` and so on, of which each adds its own members. `all` has these and one more.
fn server_with(add: &str, member: &str, source_count: usize) -> Server {
    let count = source_count * MEMBER_COUNT;
    let mut server = Server::filled(&format!("{add} all"), member, count + 1);
    for source in 0..source_count {
        let members = numbered(member, (source..count).step_by(source_count));
        server.outcome(&format!("{add} s{source} {}", members.join(" ")));
    }
    server
}

/// The reply, and the work of all steps.
fn run_in_steps(server: &mut Server, line: &str) -> (Reply, u64) {
    let mut command = [split("kelp.stage ''"), split(line)].concat();
    let mut work = 0;
    loop {
        let outcome = server.call(command.clone());
        work += outcome.work;
        match &outcome.reply {
            Reply::Push(state) if let [Reply::Bulk(state)] = &state[..] => {
                command[1] = state.clone();
            }
            _ => return (outcome.reply, work),
        }
    }
}

#[test]
fn steps_over_many_small_sets_take_little_more_work_than_one_command() {
    const COUNT: usize = 4_000;
    let sources = numbered("s#", 0..COUNT).join(" ");
    let (sets, sorted) = (
        server_with("sadd", "m#", COUNT),
        server_with("zadd", "# m#", COUNT),
    );
    let same = vec!["s0"; COUNT].join(" ");
    for (server, line, count) in [
        (
            &sets,
            format!("sunionstore d {sources}"),
            COUNT * MEMBER_COUNT,
        ),
        (&sets, format!("sdiffstore d all {sources}"), 1),
        (&sets, format!("sinterstore d {same}"), MEMBER_COUNT),
        (
            &sorted,
            format!("zunionstore d {COUNT} {sources}"),
            COUNT * MEMBER_COUNT,
        ),
        (
            &sorted,
            format!("zdiffstore d {} all {sources}", COUNT + 1),
            1,
        ),
        (
            &sorted,
            format!("zinterstore d {COUNT} {same}"),
            MEMBER_COUNT,
        ),
    ] {
        let (mut at_once, mut in_steps) = (server.clone(), server.clone());
        let direct = at_once.outcome(&line);
        let (reply, work) = run_in_steps(&mut in_steps, &line);
        assert_eq!(
            [&reply, &direct.reply],
            [&Reply::count(count); 2],
            "{line:.20}"
        );
        assert!(
            work < 4 * direct.work,
            "{line:.20}: {work}, {}",
            direct.work
        );
        let read = "zunion 1 d withscores";
        assert!(at_once.run(read) == in_steps.run(read), "{line:.20}");
    }
}

#[test]
fn short_sources_of_bitop_do_not_each_cost_the_longest_one() {
    let mut server = Server::new();
    server.call_with("set long", vec![0b0110; 1 << 20]);
    server.call_with("set short", vec![0b0011]);
    let sources = vec!["short"; 999].join(" ");
    for (operation, first, rest) in [
        ("and", 0b0010, 0),
        ("or", 0b0111, 0b0110),
        ("xor", 0b0101, 0b0110),
    ] {
        let outcome = server.outcome(&format!("bitop {operation} d long {sources}"));
        assert!(outcome.work < 16 << 20, "{operation}: {}", outcome.work);
        let expected = [vec![first], vec![rest; (1 << 20) - 1]].concat();
        assert!(server.bulk("get d") == expected, "{operation}");
    }
}
