//! An export is one moment of everything, or its exit code says that it is not.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc;
use std::thread;

use bytes::Bytes;
use kelp_client::Client;
use kelp_redis::Reply;
use kelp_seams::{Rng as _, SeededRng};
use kelp_test_kit::{Kelp, quick_or_full};

use super::commands;
use crate::cluster::{TestCluster, block_on};

const LIBRARY: &str = "#!lua\tname=lib\nredis.register_function('f',function()return(8)end)";

/// The changes of the writer. `@` is a random first letter, `#` a random digit, and `%` a date.
/// Each line needs a format that holds more than the line before it.
const CHANGES: [&str; 6] = [
    "SET @string #; APPEND @string \u{e9}\t\\#; RENAME @string @string; DEL @string; SETBIT @string #0 1",
    "PEXPIREAT @string %; PERSIST @string",
    "RPUSH @list # #; LPOP @list; LMOVE @list @list LEFT RIGHT; PEXPIREAT @list %; SADD @set #; \
     SMOVE @set @set #; ZADD @zset 0.# #; ZADD @zset -inf #; ZINCRBY @zset 1e30# #; HSET @hash # #; \
     RENAME @hash @hash; XADD @stream * f #; XGROUP CREATE @stream g 0 MKSTREAM; \
     XREADGROUP GROUP g c# COUNT 1 STREAMS @stream >; XTRIM @stream MAXLEN 2; PEXPIREAT @stream %",
    "HSET @hash 1 #; HPEXPIREAT @hash % FIELDS 2 1 #",
    "XADD @stream 9000000000000-# f v; XCLAIM @stream g c# 0 9000000000000-# RETRYCOUNT # RELEASED",
    "",
];

/// Each file with its flags, and how many lines of [`CHANGES`] it holds. The last line stands for
/// database 200.
const FILES: [(&str, &str, usize); 7] = [
    ("all.jsonl", "", 6),
    ("all.rdb", "--rdb-for redis-8.8", 5),
    ("all.rdb", "--rdb-for redis-7.4", 4),
    ("all.rdb", "--rdb-for valkey-9", 4),
    ("all.rdb", "", 3),
    ("all.tsv", "--deadlines", 2),
    ("all.tsv", "", 1),
];

/// One node, and the program for it.
fn start() -> (TestCluster, Kelp) {
    let cluster = TestCluster::start(1);
    let kelp = cluster.kelp();
    redis(&cluster, "PING");
    (cluster, kelp)
}

fn redis(cluster: &TestCluster, text: &str) -> String {
    block_on(super::run(&cluster.client(0), text))
}

/// Runs `changes`, and returns all data right after them. The first reply is the key `step`.
async fn state_after(client: &Client, changes: &str) -> Vec<Reply> {
    let mut reads = vec!["SELECT 0; GET step; FUNCTION LIST WITHCODE".to_owned()];
    for database in [0, 3] {
        reads.push(format!("SELECT {database}; DBSIZE"));
        for kind in ["string", "list", "set", "zset", "hash", "stream"] {
            reads.extend(["a", "z"].map(|at| format!("DUMP {at}{kind}; PEXPIRETIME {at}{kind}")));
        }
    }
    let (changes, reads) = (commands(changes), commands(&reads.join("; ")));
    let all: Vec<Vec<Bytes>> = [changes.clone(), reads].concat();
    let mut bytes = client.redis(0, &all).await.expect("it is executed");
    match Reply::decode(&mut bytes) {
        Some(Reply::Array(mut replies)) => replies.split_off(changes.len() + 1),
        other => panic!("{other:?}"),
    }
}

fn random_step(rng: &SeededRng, level: usize, number: usize) -> String {
    let below = |end: usize| usize::try_from(rng.next_u64() >> 33).expect("it has 31 bits") % end;
    let lines = CHANGES[..level].iter().filter(|line| !line.is_empty());
    let known: Vec<_> = lines.flat_map(|line| line.split("; ")).collect();
    let database = if level > 2 { 3 * below(2) } else { 0 };
    let mut step = format!("SET step {number}; SELECT {database}");
    for _ in 0..20 {
        step += "; ";
        for letter in known[below(known.len())].chars() {
            match letter {
                '@' => step.push(['a', 'z'][below(2)]),
                '#' => step += &below(10).to_string(),
                '%' => step += &(9_000_000_000_000 + below(1_000)).to_string(),
                other => step.push(other),
            }
        }
    }
    step
}

/// Runs `export` beside a writer. Returns its exit code, and the state after each step.
fn export_beside_a_writer(
    source: &TestCluster,
    (rng, level): (&SeededRng, usize),
    export: impl FnOnce() -> Option<i32>,
) -> (Option<i32>, Vec<Vec<Reply>>) {
    let (client, is_done) = (source.client(0), &AtomicBool::new(false));
    let (begun, has_begun) = mpsc::channel();
    thread::scope(|scope| {
        let writer = scope.spawn(move || {
            block_on(async {
                let mut states = Vec::new();
                while !is_done.load(Ordering::SeqCst) {
                    let step = random_step(rng, level, states.len());
                    states.push(state_after(&client, &step).await);
                    if states.len() == 10 {
                        begun.send(()).expect("the test waits");
                    }
                }
                states
            })
        });
        has_begun.recv().expect("the writer runs");
        let code = export();
        is_done.store(true, Ordering::SeqCst);
        (code, writer.join().expect("the writer ends"))
    })
}

#[test]
fn an_export_beside_a_writer_is_one_revision_or_fails() {
    let ((source, kelp), (copy, _)) = (start(), start());
    let to_copy = kelp.with_endpoints(&copy.nodes[0].member.client);
    // These lie between the keys of the writer, which then are in different pieces.
    for number in 0..4 {
        redis(&source, &format!("SETRANGE m{number} 200000 x"));
    }
    for level in 1..=CHANGES.len() {
        match level {
            3 => drop(redis(&source, &format!("FUNCTION LOAD {LIBRARY}"))),
            6 => drop(kelp.succeeds("put high v --database 200")),
            _ => {}
        }
        // A quick run tries the formats that just hold the data, and those that just do not.
        let is_close = |held: usize| quick_or_full(held == level || held + 1 == level, true);
        for (seed, (file, flags, held)) in (0..).zip(FILES).filter(|(_, own)| is_close(own.2)) {
            let (line, rng) = (format!("export {file} {flags}"), SeededRng::new(seed));
            let export = || kelp.run(&line).code;
            let (code, states) = export_beside_a_writer(&source, (&rng, level), export);
            if code != Some(0) {
                assert!(
                    code == Some(1) && held < level,
                    "{line}: {code:?} at {level}"
                );
                continue;
            }
            redis(&copy, "FLUSHALL; FUNCTION FLUSH");
            to_copy.succeeds(&format!("import {file}"));
            let found = block_on(state_after(&copy.client(0), "PING"));
            let expected = states.iter().find(|state| state[0] == found[0]);
            assert_eq!(Some(&found), expected, "{line} at {level}");
            let high = to_copy.run("get high --database 200");
            assert_eq!(high.is_success(), level == 6, "{line}");
        }
    }
}

#[test]
fn each_loss_has_the_exit_code_1_unless_a_flag_asks_for_it() {
    let (cluster, kelp) = start();
    redis(
        &cluster,
        "SET a 1 EX 900; HSET h f v; HEXPIRE h 900 FIELDS 1 f",
    );
    redis(
        &cluster,
        &format!("FUNCTION LOAD {LIBRARY}; SETBIT long 200000000 1"),
    );
    kelp.succeeds("put b 2 --database 16");
    let less = "--without ttls,collections,long-strings,functions --database 0";
    for (line, code, text) in [
        ("export", 1, less),
        ("export", 1, "`kelp export --format jsonl` keeps all"),
        ("export --prefix a", 1, "the tsv lacks 1 TTL:"),
        ("export --prefix a --deadlines", 0, "a\t1\texpires_ms="),
        ("export x.rdb --prefix h", 1, "no TTL for hash fields"),
        ("export x.rdb --prefix h --without field-ttls", 0, "1 key,"),
        ("export x.rdb --prefix b", 1, "lacks 1 key of the others"),
        (
            "export --format jsonl --database 1,9-99",
            0,
            r#"{"key":"b","database":16,"#,
        ),
        ("export --database 9-1", 2, "ranges such as"),
    ] {
        kelp.check(line, code, text);
    }
    assert_eq!(kelp.succeeds(&format!("export {less}")), "a\t1\n");
    redis(
        &cluster,
        "XADD s 9000000000000 f v; XCFGSET s IDMP-MAXSIZE 7",
    );
    redis(
        &cluster,
        "XADD s IDMP p m MAXLEN 1 * f v; XGROUP CREATE s g 0",
    );
    redis(
        &cluster,
        "XREADGROUP GROUP g c STREAMS s >; XNACK s g FAIL IDS 1 9000000000000-1",
    );
    kelp.check("export x.rdb --prefix s", 1, "ids and limits for 1 stream");
    kelp.succeeds("export x.rdb --prefix s --rdb-for redis-8.8");
    let export = "export --prefix s --format jsonl --without functions";
    let stream = kelp.succeeds(export);
    for part in [
        r#"["message","p","m","9000000000000-1"]"#,
        r#"["released","g","#,
    ] {
        assert!(stream.contains(part), "{stream}");
    }
    kelp.succeeds("export x.jsonl --prefix s --without functions");
    for file in ["x.rdb", "x.jsonl"] {
        redis(&cluster, "DEL s");
        kelp.succeeds(&format!("import {file}"));
        assert_eq!(kelp.succeeds(export), stream, "{file}");
    }
    let resumed = "export --resume-after z --database 0 --without functions";
    kelp.check(resumed, 1, "the tsv lacks 1 TTL, 2 collections");
    let resumed = "export --format jsonl --resume-after a --resume-database 16";
    let run = kelp.check(resumed, 0, "no longer one moment");
    assert_eq!(run.output.lines().count(), 1);
}

#[test]
fn a_user_exports_what_it_may_read_and_learns_what_is_missing() {
    let (cluster, kelp) = start();
    redis(&cluster, "SET a:1 v; RPUSH a:2 item; SET b secret");
    let user = |name: &str, rights: &str| {
        let password = kelp.succeeds(&format!("user add {name} {rights} -o raw"));
        kelp.with_variables(&[("KELP_USER", name), ("KELP_PASSWORD", password.trim())])
    };
    let reader = user("reader", "--role read");
    let tenant = user("tenant", "--role read --prefix a: --database 0");
    let no_lists = user("no-lists", "--role read --rules=-lrange");
    let saver = user("saver", "--role backup");
    let all = kelp.succeeds("export --format jsonl");
    assert_eq!(reader.succeeds("export --format jsonl"), all);
    // Each gives its place back.
    for _ in 0..17 {
        reader.succeeds("export all.rdb --timeout 20s");
    }
    reader.check("backup copy", 5, "role backup");
    for flags in ["--database 0", "--prefix a:", "--prefix a --database 0"] {
        let refused = tenant.check(&format!("export {flags}"), 5, "--prefix and --database");
        assert_eq!(refused.output, "");
    }
    let own = tenant.succeeds("export --format jsonl --prefix a: --database 0");
    assert!(own.lines().eq(all.lines().take(2)), "{own}");
    let partial = no_lists.check("export --format jsonl", 1, "may not read 1 key");
    assert!(!partial.output.contains("item"));

    redis(&cluster, &format!("FUNCTION LOAD {LIBRARY}"));
    let partial = reader.check("export --format jsonl", 1, "may not read the functions");
    assert_eq!(partial.output, all);
    reader.succeeds("export --format jsonl --without functions");
    saver.check("export --format jsonl", 0, "register_function");
}

#[test]
fn an_import_raises_the_revisions_above_those_of_its_file() {
    let (cluster, kelp) = start();
    let import = |revision: &str, code, text| {
        let mut file = b"REDIS0011\xFA\x0Dkelp-revision".to_vec();
        kelp_redis::rdb::put_string(&mut file, revision.as_bytes());
        file.extend(b"\x00\x01k\x01v\xFF\0\0\0\0\0\0\0\0");
        std::fs::write(kelp.path("in.rdb"), file).unwrap();
        kelp.check("import in.rdb", code, text);
        let found = block_on(cluster.client(0).get("k")).unwrap();
        found.unwrap().revision.get()
    };
    let raised = import("1000000000000", 0, "revisions above 1000000000000");
    assert!(raised > 1_000_000_000_000);
    for (revision, code, text) in [
        ("1000000000000", 0, "imported"),
        ("4503599627370496", 1, "to at most 4503599627370496"),
        ("-1", 1, "not a number"),
    ] {
        assert!((raised..raised + (1 << 30)).contains(&import(revision, code, text)));
    }

    kelp.succeeds("export out.rdb");
    let (other, _) = start();
    let to_other = kelp.with_endpoints(&other.nodes[0].member.client);
    to_other.check("import out.rdb", 0, "now has revisions above");
    let found = block_on(other.client(0).get("k")).unwrap();
    assert!(found.unwrap().revision.get() > raised);
}
