use super::once::{PERIOD_MILLIS, has_old_replies};
use super::range::RangeQuery;
use super::*;
use crate::Request;
use crate::testing::{Server, split, transaction};
use kelp_wire::RespVersion;

#[test]
fn a_write_on_condition_of_a_revision_needs_exactly_that_one() {
    // Each request takes the next revision, from 2 on.
    Server::new().check_lines(
        "set k one ifrev 0 => +OK
        set k two ifrev 0 => $-1
        kelp.get k => *3 $3 one $1 2 $6 string
        set k one => +OK
        set k two ifrev 2 => $-1
        set k two ifrev 5 get => $3 one
        delex k ifrev 5 => :0
        delex k ifrev 7 => :1
        kelp.get k => *3 $-1 $1 0 $4 none
        hset h f v => :1
        kelp.get h => *3 $-1 $2 11 $4 hash
        delex h ifrev 11 => :1
        set k v ifrev 0 nx => -ERR syntax error
        set k v ifrev +1 => -ERR a revision is an integer from 0 on
        delex absent ifrev -1 => -ERR a revision is an integer from 0 on",
    );
}

#[test]
fn a_repetition_returns_the_first_reply_and_changes_nothing() {
    Server::new().check_lines(
        "kelp.once a incr n => :1
        kelp.once b incr n => :2
        kelp.once a INCR n => :1
        kelp.once a incr m => -ERR this id was used for another command; not executed
        rpush l x y => :2
        kelp.once c lpop l => $1 x
        kelp.once c lpop l => $1 x
        kelp.once d incr l => -WRONGTYPE Operation against a key holding the wrong kind of value
        del l => :1
        kelp.once d incr l => -WRONGTYPE Operation against a key holding the wrong kind of value
        mget n m l => *3 $1 2 $-1 $-1",
    );
}

#[test]
fn a_reply_is_kept_for_a_period_wherever_in_one_it_was_made() {
    for start in [0, 1, PERIOD_MILLIS - 1] {
        let mut server = Server::new();
        server.pass_millis(PERIOD_MILLIS - server.environment.clock % PERIOD_MILLIS + start);
        server.check("kelp.once a incr n", ":1");
        server.pass_millis(PERIOD_MILLIS);
        assert!(!has_old_replies(&server.store, server.environment.clock).unwrap());
        server.check("kelp.forget", "+OK");
        server.check("kelp.once a incr n", ":1");

        server.pass_millis(PERIOD_MILLIS);
        assert!(has_old_replies(&server.store, server.environment.clock).unwrap());
        server.check("kelp.forget", "+OK");
        assert_eq!(server.store.rows.len(), 1, "only the counter is left");
        server.check("kelp.once a incr n", ":2");
    }
}

#[test]
fn each_user_and_database_has_its_own_ids() {
    let mut server = Server::new();
    let request = Request::command(split("kelp.once a incr n"), RespVersion::V2);
    let replies = [(0, 0), (7, 0), (7, 1), (7, 0)].map(|(user, database)| {
        server.database = database;
        server
            .with(|context| context.of_user(user).execute(&request))
            .reply
    });
    assert_eq!(replies, [1, 2, 1, 2].map(Reply::Integer));
}

#[test]
fn a_missing_script_or_a_full_store_does_not_use_up_the_id() {
    let mut server = Server::new();
    let script = "return redis.call('incr', 'n')";
    let sha = Server::new().bulk(&format!("script load \"{script}\""));
    let call = format!("kelp.once a evalsha {} 0", str::from_utf8(&sha).unwrap());
    server.check_start(&call, "-NOSCRIPT");
    server.outcome(&format!("script load \"{script}\""));
    server.check(&call, ":1");

    let mut on_full_disk = |line: &str| {
        let mut request = Request::command(split(line), RespVersion::V2);
        request.is_disk_full = true;
        server.execute(&request).reply
    };
    assert_eq!(on_full_disk(&call), Reply::Integer(1));
    assert_eq!(
        on_full_disk("kelp.once b incr n"),
        Error::out_of_memory().into()
    );
    server.check("kelp.once b incr n", ":2");

    let pretends = "kelp.once c eval \"redis.call('incr', 'n') return {err = 'OOM no'}\" 0";
    for _ in 0..2 {
        server.check(pretends, "-OOM no");
    }
    server.check("get n", "$1 3");
}

#[test]
fn a_transaction_sees_its_own_ids() {
    let commands = [
        "kelp.once a incr n",
        "kelp.once a incr n",
        "kelp.once b incr n",
    ];
    let outcome = Server::new().execute(&transaction(commands.map(split).into()));
    assert_eq!(outcome.reply, Reply::array([1, 1, 2].map(Reply::Integer)));
}

#[test]
fn only_a_write_that_does_not_block_is_wrapped() {
    let mut server = Server::new();
    for command in [
        "get k",
        "select 1",
        "multi",
        "blpop l 0",
        "xreadgroup group g c block 0 streams s >",
        "kelp.once b incr n",
    ] {
        server.check_start(
            &format!("kelp.once a {command}"),
            "-ERR KELP.ONCE takes a write",
        );
    }
    server.check_start("kelp.once a kelp.forget", "-ERR unknown command");
    server.check_start(
        "kelp.once a incr",
        "-ERR wrong number of arguments for 'incr'",
    );
    server.check_start("kelp.once \"\" incr n", "-ERR an id has 1 to 256 bytes");
    server.check("command getkeys kelp.once a mset k 1 l 2", "*2 $1 k $1 l");
    assert!(server.store.rows.is_empty());
}

#[test]
fn a_prefix_narrows_the_range() {
    let range = |words: &str| {
        let (start, end) = RangeQuery::parse(&split(&format!("kelp.range {words}")))
            .unwrap()
            .range;
        format!("{start:?} {end:?}")
    };
    assert_eq!(range("\"\" \"\""), r#"b"" None"#);
    assert_eq!(range("\"\" \"\" prefix ab"), r#"b"ab" Some(b"ac")"#);
    assert_eq!(range("abc z prefix ab"), r#"b"abc" Some(b"ac")"#);
    assert_eq!(range("a b prefix c"), r#"b"c" Some(b"c")"#);
}
