//! Collections in the command line: get, scan, watch, export, import and backup.
#![expect(
    clippy::disallowed_methods,
    reason = "the program reads and writes files"
)]

use std::fs;
use std::sync::Arc;

use kelp_storage::{BackupFolder, RealFs};
use tempfile::TempDir;

use crate::cluster::{TestCluster, runtime};
use crate::reports::operator_sees;

const GOLDEN: &str = include_str!("../../../testdata/v1/collections.jsonl");

/// One node with a key of each type, and a working directory.
struct Setup {
    cluster: TestCluster,
    folder: TempDir,
}

impl Setup {
    fn new() -> Self {
        let setup = Self {
            cluster: TestCluster::start(1),
            folder: tempfile::tempdir().expect("a temporary directory can be made"),
        };
        setup.import(GOLDEN).expect("the golden file is valid");
        setup
    }

    fn kelp(&self, line: &str) -> Result<String, String> {
        operator_sees(
            &self.cluster,
            self.folder.path(),
            &format!("{line} --timeout 60s"),
        )
    }

    fn redis(&self, text: &str) -> String {
        runtime().block_on(async { super::run(&self.cluster.client(0), text).await })
    }

    fn import(&self, text: &str) -> Result<String, String> {
        fs::write(self.folder.path().join("in.jsonl"), text).expect("it is writable");
        self.kelp("import in.jsonl")
    }

    fn export(&self, options: &str) -> String {
        let said = self
            .kelp(&format!("export out.jsonl {options}"))
            .expect("it is exported");
        assert!(said.starts_with("kelp: exported"), "{said}");
        fs::read_to_string(self.folder.path().join("out.jsonl")).expect("it was written")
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

#[track_caller]
fn assert_has(text: &str, expected: &str) {
    assert!(text.contains(expected), "{text}");
}

#[test]
fn commands_name_the_type_of_a_collection() {
    let setup = Setup::new();
    assert_eq!(setup.export(""), GOLDEN);
    for (line, expected) in [
        ("get hash", "'hash' holds a hash"),
        ("get list", "LRANGE 'list' 0 -1"),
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
fn large_collections_and_deadlines_survive_export_and_import() {
    let (source, copy) = (Setup::new(), Setup::new());
    source.grow();
    source.redis("EXPIRE list 3600; HPEXPIREAT hash 9000000000000 FIELDS 1 f7");
    assert_has(
        &copy.import(&source.export("--deadlines")).unwrap(),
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
    fs::write(
        setup.folder.path().join("out.jsonl.part"),
        &complete[..cut + 9],
    )
    .unwrap();
    assert!(setup.export("--resume") == complete);

    let said = setup.import(&complete[..cut]).unwrap_err();
    assert_has(&said, "part 2 of the collection 'list' is missing");
    assert_has(&said, &format!("--resume-from {start}"));
    let resume = |offset| setup.kelp(&format!("import out.jsonl --resume-from {offset}"));
    assert_has(&resume(cut).unwrap_err(), "part 0 of");
    resume(start).unwrap();
    assert!(setup.export("") == complete);
}

#[test]
fn an_invalid_collection_stops_an_import() {
    let setup = Setup::new();
    for (kind, element, expected) in [
        ("tree", "[1]", "unknown type 'tree'"),
        ("hash", "[1]", "does not fit a hash"),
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

    let backup = BackupFolder::new(Arc::new(RealFs), &setup.folder.path().join("copy"));
    setup.cluster.stop(0);
    setup.cluster.change_authority();
    setup.cluster.restore(0, &backup).unwrap();
    setup.cluster.start_node(0);
    assert!(setup.contents() == before);
    let reply = setup.redis(&format!("EVALSHA {sha} 0; FCALL f 0; RPUSH list z"));
    assert_eq!(reply, "*3 :7 :8 :604");
}
