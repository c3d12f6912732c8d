//! Listings name only the keys that a user may read.

use super::*;

const RULES: &str = "+@all ~a:* %R~c %W~d:* ~e:*";

const KEYS: &str = "MSET a 0 a:1 0 a:2 0 b:1 0 c 0 cc 0 d:1 0 e:1 0 f 0";

#[test]
fn listings_have_only_readable_keys() {
    let options = ClusterOptions {
        cluster_port_count: 1,
        ..with_logins()
    };
    let (cluster, mut admin) = closed_with(options);
    admin.check(KEYS, "OK");
    admin.check_part("INFO keyspace", "db0:keys=9");
    let node = &cluster.nodes[0];
    let cluster_mode = node.resp_cluster.expect("it has the port").to_string();
    for address in [&node.resp, &cluster_mode] {
        let mut wire = user_at(&mut admin, address, "u", RULES);
        let all = "[a:1 a:2 c e:1]";
        let replies = format!("{all}; [c]; []; :4; [0 {all}]; [0 [e:1]]");
        let commands = "KEYS *; KEYS c*; KEYS b*; DBSIZE; SCAN 0; SCAN 0 MATCH e*";
        wire.check(commands, &replies);
        let replies = format!("OK; QUEUED; QUEUED; QUEUED; [{all} :4 [0 {all}]]");
        wire.check("MULTI; KEYS *; DBSIZE; SCAN 0; EXEC", &replies);
        let page = wire.ask("SCAN 0 COUNT 2").replace('"', "");
        let cursor = page[1..].strip_suffix(" [a:1 a:2]]").expect("a first page");
        wire.check(&format!("SCAN {cursor}"), "[0 [c e:1]]");
        for _ in 0..20 {
            let key = wire.ask("RANDOMKEY").replace('"', "");
            assert!(["a:1", "a:2", "c", "e:1"].contains(&&*key), "{key}");
        }
        assert!(!wire.ask("INFO").contains("db0"));
        wire.check_start("CLUSTER GETKEYSINSLOT 0 1", "-NOPERM");
    }
    let mut wire = user(&mut admin, &cluster, "v", "+@all");
    wire.check("KEYS *; DBSIZE; RANDOMKEY; SCAN 0", "[]; :0; nil; [0 []]");
}
