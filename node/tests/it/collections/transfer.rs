//! Collections in the command line: get, scan, watch, export, import and backup.

use std::fs;
use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use kelp_storage::BackupFolder;
use kelp_storage::seams::RealFs;
use kelp_test_kit::{Kelp, output};

use crate::cluster::{TestCluster, assert_has, block_on};

const GOLDEN: &str = include_str!("../../../testdata/v1/collections.jsonl");
const EVERYTHING: &str = include_str!("../../../testdata/v1/everything.jsonl");

/// One node with a key of each type, and a working directory.
struct Setup {
    cluster: TestCluster,
    program: Kelp,
}

impl Setup {
    fn new() -> Self {
        let cluster = TestCluster::start(1);
        let program = cluster.kelp();
        let setup = Self { cluster, program };
        setup.import(GOLDEN).expect("the golden file is valid");
        setup
    }

    fn kelp(&self, line: &str) -> Result<String, String> {
        let run = self.program.run(line);
        if run.is_success() {
            Ok(run.text())
        } else {
            Err(run.text())
        }
    }

    fn redis(&self, text: &str) -> String {
        block_on(super::run(&self.cluster.client(0), text))
    }

    fn import(&self, text: &str) -> Result<String, String> {
        fs::write(self.program.path("in.jsonl"), text).expect("it is writable");
        self.kelp("import in.jsonl")
    }

    fn export(&self, options: &str) -> String {
        let said = self
            .kelp(&format!("export out.jsonl {options}"))
            .expect("it is exported");
        assert!(said.starts_with("kelp: exported"), "{said}");
        fs::read_to_string(self.program.path("out.jsonl")).expect("it was written")
    }

    /// Makes each collection longer than a page, and the list longer than a part.
    fn grow(&self) {
        let long = "x".repeat(4_000);
        let add = |n| {
            format!(
                "HSET hash f{n} {n}; RPUSH list {n}{long}; SADD set m{n}; ZADD zset {n}.5 m{n}; XADD stream 9-{n} f {n}"
            )
        };
        self.redis(&(0..600).map(add).collect::<Vec<_>>().join("; "));
        self.redis("XREADGROUP GROUP g busy STREAMS stream >");
    }

    fn contents(&self) -> String {
        self.redis(
            "HGETALL hash; LRANGE list 0 -1; SMEMBERS set; ZRANGE zset 0 -1 WITHSCORES; \
             XRANGE stream - +; XINFO GROUPS stream; XPENDING stream g; XINFO GROUPS empty",
        )
    }
}

#[test]
fn commands_name_the_type_of_a_collection() {
    let setup = Setup::new();
    // The stream now has the times that the file lacks.
    let (exported, is_timeless) = (setup.export(""), |line: &&str| !line.contains("busy"));
    assert!(
        exported
            .lines()
            .filter(is_timeless)
            .eq(GOLDEN.lines().filter(is_timeless))
    );
    assert_has(&exported, r#"["pending","g","busy","1-1","2",""#);
    for (line, expected) in [
        ("get hash -o raw", "'hash' holds a hash"),
        ("incr set", "holds a set"),
        ("export", "the zset 'zset' is omitted"),
        ("export", "plain\tv\n"),
    ] {
        assert_has(&setup.kelp(line).unwrap_err(), expected);
    }
    let scan = setup.kelp("scan --prefix set -o json").unwrap();
    let scan: serde_json::Value = serde_json::from_str(&scan).unwrap();
    assert!(
        scan["type"] == "set" && scan.get("value").is_none(),
        "{scan}"
    );
    setup.redis("SREM set a");
    setup.redis("SREM set b");
    let watch = format!("watch set --count 2 --after {}", scan["revision"]);
    for (line, expected) in [
        (&*watch, "set\tset\ndel\tset\n"),
        ("scan l q", "list\t\ttype=list\nplain\tv\n"),
        ("scan l q --keys-only", "list\nplain\n"),
        ("ttl hash", "never\n"),
    ] {
        assert_eq!(setup.kelp(line).unwrap(), expected);
    }
}

#[test]
fn every_kind_of_line_comes_back_as_it_is() {
    let setup = Setup::new();
    setup.redis("FLUSHALL");
    setup.import(EVERYTHING).unwrap();
    assert_eq!(setup.export(""), EVERYTHING);
}

#[test]
fn large_collections_and_deadlines_survive_export_and_import() {
    let (source, copy) = (Setup::new(), Setup::new());
    source.grow();
    source.redis("EXPIRE list 3600; HPEXPIREAT hash 9000000000000 FIELDS 1 f7");
    assert_has(
        &copy.import(&source.export("")).unwrap(),
        "imported 7 records",
    );
    assert!(copy.contents() == source.contents());
    let reply = copy.redis("LLEN list; PERSIST list; HPEXPIRETIME hash FIELDS 2 f7 f8");
    assert_eq!(reply, "*3 :603 :1 *2 :9000000000000 :-1");
}

#[test]
fn an_export_and_an_import_resume_at_the_start_of_a_collection() {
    let setup = Setup::new();
    setup.grow();
    let complete = setup.export("");
    let start = complete.find(r#"{"key":"list""#).unwrap();
    let cut = complete.rfind(r#"{"key":"list""#).unwrap();
    fs::write(setup.program.path("out.jsonl.part"), &complete[..cut + 9]).unwrap();
    assert!(setup.export("--resume") == complete);

    let said = setup.import(&complete[..cut]).unwrap_err();
    assert_has(&said, "part 2 of the collection 'list' is missing");
    assert_has(&said, &format!("--resume-from {start}"));
    let resume = |offset| setup.kelp(&format!("import out.jsonl --resume-from {offset}"));
    assert_has(&resume(cut).unwrap_err(), "part 0 of");
    resume(start).unwrap();
    assert!(setup.export("") == complete);
}

/// Relays a connection. It breaks instead of passing the first reply after a request with `word`.
fn relay(client: &TcpStream, node: &str, word: &[u8], has_broken: &AtomicBool) -> io::Result<()> {
    let (node, is_due) = (TcpStream::connect(node)?, AtomicBool::new(false));
    let copy = |mut from: &TcpStream, mut to: &TcpStream, passes: &dyn Fn(&[u8]) -> bool| {
        let mut buffer = [0; 4_096];
        while let Ok(count @ 1..) = from.read(&mut buffer)
            && passes(&buffer[..count])
            && to.write_all(&buffer[..count]).is_ok()
        {}
        to.shutdown(Shutdown::Both)
    };
    thread::scope(|scope| {
        scope.spawn(|| {
            copy(client, &node, &|bytes| {
                let has_word = bytes.windows(word.len()).any(|part| part == word);
                is_due.fetch_or(has_word, Ordering::SeqCst);
                true
            })
        });
        copy(&node, client, &|_| {
            !is_due.load(Ordering::SeqCst) || has_broken.swap(true, Ordering::SeqCst)
        })
    })
}

/// Imports `lines`, and loses the reply to the request that has the word `second`.
fn import_with_lost_reply(setup: &Setup, lines: &str) -> io::Result<Result<String, String>> {
    fs::write(setup.program.path("in.jsonl"), lines)?;
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let address = listener.local_addr()?;
    let node = &setup.cluster.nodes[0].member.client;
    let (has_broken, is_done) = (&AtomicBool::new(false), &AtomicBool::new(false));
    let result = thread::scope(|scope| {
        scope.spawn(move || {
            let clients = listener.incoming();
            for client in clients.take_while(|_| !is_done.load(Ordering::SeqCst)) {
                scope.spawn(move || relay(&client?, node, b"second", has_broken));
            }
        });
        let result = setup.kelp(&format!("import in.jsonl --endpoints {address}"));
        is_done.store(true, Ordering::SeqCst);
        // This wakes the listener, unless a late connection has already ended it.
        drop(TcpStream::connect(address));
        result
    });
    assert!(has_broken.load(Ordering::SeqCst));
    Ok(result)
}

#[test]
fn a_part_whose_reply_is_lost_is_imported_once() {
    let setup = Setup::new();
    let lines = r#"{"key":"l","type":"list","elements":[["first"]],"more":true}
{"key":"l","type":"list","part":1,"elements":[["second"]]}"#;
    let said = import_with_lost_reply(&setup, lines).unwrap().unwrap();
    assert_has(&said, "imported 1 record");
    assert_eq!(setup.redis("LLEN l"), "*1 :2");
}

#[test]
fn a_lost_reply_that_no_session_keeps_is_reported_and_the_import_continues() {
    let setup = Setup::new();
    let entries: Vec<_> = (0..1_000)
        .map(|number| format!(r#"["entry","1800000000000-{number}","second","x"]"#))
        .collect();
    let line = format!(
        r#"{{"key":"s","type":"stream","elements":[{}]}}"#,
        entries.join(",")
    );
    let said = import_with_lost_reply(&setup, &line).unwrap().unwrap();
    assert_has(&said, "not checked for errors: a part of 's'");
    assert_eq!(setup.redis("XLEN s"), "*1 :1000");
}

#[test]
fn replayed_commands_with_very_large_replies_do_not_stop_an_import() {
    let setup = Setup::new();
    // Together the replies are longer than a frame.
    let (element, count) = (
        "x".repeat(1 << 20),
        (kelp_wire::LARGE_REPLY_BYTES_MAX >> 20) + 8,
    );
    let file = [
        format!("*3\r\n$5\r\nRPUSH\r\n$1\r\nq\r\n$1048576\r\n{element}\r\n"),
        "*3\r\n$9\r\nRPOPLPUSH\r\n$1\r\nq\r\n$1\r\nq\r\n".repeat(count),
        "*2\r\n$4\r\nINCR\r\n$1\r\nn\r\n".to_owned(),
    ];
    fs::write(setup.program.path("in.aof"), file.concat()).unwrap();
    assert_has(
        &setup.kelp("import in.aof").unwrap(),
        "not checked for errors",
    );
    assert_eq!(setup.redis("LLEN q; INCR n"), "*2 :1 :2");
}

#[test]
fn an_invalid_collection_stops_an_import() {
    let setup = Setup::new();
    for (kind, element, expected) in [
        ("tree", "[1]", "unknown type 'tree'"),
        ("hash", "[1]", "does not fit a hash"),
        ("list", "[1],", "trailing comma"),
        ("stream", "[]", "does not fit a stream"),
        ("zset", r#"["a","b"]"#, "not a valid float"),
    ] {
        let line = format!(r#"{{"key":"k","type":"{kind}","elements":[{element}]}}"#);
        assert_has(&setup.import(&line).unwrap_err(), expected);
    }
}

#[test]
fn a_backup_restores_all_types_scripts_and_functions() {
    let mut setup = Setup::new();
    setup.grow();
    let loaded = setup.redis("SCRIPT LOAD return(7)");
    let sha = loaded.rsplit(' ').next().unwrap();
    setup.redis(
        "FUNCTION LOAD #!lua\tname=lib\nredis.register_function('f',function()return(8)end)",
    );
    let before = setup.contents();
    setup.kelp("backup copy").unwrap();
    setup.redis("DEL hash list; SCRIPT FLUSH; FUNCTION FLUSH");

    let backup = BackupFolder::new(Arc::new(RealFs), &setup.program.path("copy"));
    setup.cluster.replace_by(&backup).unwrap();
    setup.cluster.start_node(0);
    assert!(setup.contents() == before);
    let reply = setup.redis(&format!("EVALSHA {sha} 0; FCALL f 0; RPUSH list z"));
    assert_eq!(reply, "*3 :7 :8 :604");
}

#[test]
fn strings_in_segments_are_exported_and_imported_at_any_length() {
    let setup = Setup::new();
    setup.redis(
        "FLUSHDB; SET a 1; SETRANGE b 99999 x; SETBIT c 7 1; SETBIT c 40000 1; \
         SETBIT c 3000000000 1; SETBIT c 4294967295 0; EXPIRE c 9000; SET d 2; SETBIT e 200000000 1",
    );
    let contents =
        "DIGEST b; STRLEN c; BITCOUNT c; BITPOS c 1 1; BITPOS c 1 9000; BITPOS e 1; DBSIZE";
    let (before, text) = (setup.redis(contents), setup.export(""));
    let keys: String = text.lines().map(|line| &line[8..9]).collect();
    assert_eq!(keys, "abcde");
    let last = r#"{"key":"e","type":"string","elements":[["25000000",{"b64":"gA=="}]]}"#;
    assert_eq!(text.lines().last(), Some(last));
    assert_has(
        &setup.kelp("export").unwrap_err(),
        "the string 'c' is omitted",
    );
    setup.redis("FLUSHDB");
    setup.import(&text).expect("it was exported");
    assert_eq!(setup.redis(contents), before);
    assert_eq!(setup.redis("PERSIST c; PERSIST e"), "*2 :1 :0");
}

#[test]
fn what_spreadsheets_save_comes_in_and_deadlines_come_back() {
    let cluster = TestCluster::start(1);
    let kelp = cluster.kelp();
    let rows = "\u{feff}id;name;age\r\n7;\"Ann;\r\nB.\";30\r\n;;\r\n8;-----;40\r\n";
    let bytes: Vec<_> = rows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    fs::write(kelp.path("People.CSV"), bytes).unwrap();
    kelp.check("import People.CSV", 2, "line 1: no column 'key'");
    kelp.succeeds("import People.CSV --key id --value name");
    assert_eq!(kelp.succeeds("export"), "7\tAnn;\\r\\nB.\n8\t-----\n");

    let mut put = kelp.command("put session");
    output(put.args(["-----BEGIN\n", "--ttl", "1h"])).unwrap();
    kelp.succeeds("export all.tsv --deadlines");
    kelp.succeeds("del session");
    kelp.succeeds("import all.tsv");
    let left = kelp.succeeds("-o json ttl session");
    let left: serde_json::Value = serde_json::from_str(&left).unwrap();
    let left = left["ttl_ms"].as_u64().unwrap();
    assert!((3_400_000..=3_600_000).contains(&left), "{left}");
    assert_eq!(kelp.succeeds("ttl 7"), "never\n");
}
