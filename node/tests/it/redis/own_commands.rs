//! KELP.RANGE, KELP.GET, KELP.CHANGES and conditions on a revision.

use super::*;

/// The words of a reply, without brackets and quotes.
fn words(wire: &mut Wire, line: &str) -> Vec<String> {
    let reply = wire.ask(line).replace(['[', ']', '"'], "");
    reply.split_whitespace().map(str::to_owned).collect()
}

fn revision(wire: &mut Wire, key: &str) -> String {
    words(wire, &format!("KELP.GET {key}")).swap_remove(1)
}

/// The cursor of a page, and its entries without their revisions.
fn page(wire: &mut Wire, arguments: &str) -> (String, String) {
    let words = words(wire, &format!("KELP.RANGE {arguments}"));
    let entries = words[2..].chunks(4);
    let entries: Vec<_> = entries
        .map(|entry| format!("{}={}:{}", entry[0], entry[1], entry[3]))
        .collect();
    (words[0].clone(), entries.join(" "))
}

#[test]
fn a_range_has_bounds_an_order_and_pages() {
    let (_cluster, mut wire) = alone();
    wire.check("MSET a 1 b1 2 b3 4 c 5; SADD b2 m", "OK; :1");
    for protocol in [2, 3] {
        wire.ask(&format!("HELLO {protocol}"));
        let whole = page(&mut wire, "a c WITHVALUES");
        assert_eq!(whole.0, "nil");
        assert_eq!(whole.1, "a=1:string b1=2:string b2=nil:set b3=4:string");
        let arguments = "  PREFIX b REV LIMIT 2";
        let (cursor, first) = page(&mut wire, arguments);
        assert_eq!(first, "b3=nil:string b2=nil:set");
        let second = page(&mut wire, &format!("{arguments} CURSOR {cursor}"));
        assert_eq!(second, ("nil".to_owned(), "b1=nil:string".to_owned()));
        wire.check_start(
            &format!("KELP.RANGE c d CURSOR {cursor}"),
            "-ERR invalid cursor",
        );
        wire.check_start(
            &format!("KELP.RANGE a b REV CURSOR {cursor}"),
            "-ERR invalid cursor",
        );
    }
    assert_eq!(
        words(&mut wire, "KELP.RANGE c d")[4],
        revision(&mut wire, "c")
    );
    wire.check_start("KELP.RANGE c a", "-ERR the end is before the start");
    wire.check_start("KELP.RANGE a c LIMIT 0", "-ERR LIMIT is from 1 to 10000");
    wire.check_start("KELP.RANGE a c CURSOR 0", "-ERR invalid cursor");
    wire.check("SELECT 1", "OK");
    assert_eq!(page(&mut wire, "a z").1, "");
}

#[test]
fn changes_continue_on_any_node() {
    let (_cluster, [mut first, mut second, mut writer]) = three();
    let start = words(&mut first, "KELP.CHANGES p/").swap_remove(0);
    first.start(&format!("KELP.CHANGES p/ AFTER {start} BLOCK 0"));
    writer.until("CLIENT LIST", "flags=b");
    writer.check("SET other 1; SET p/a 1", "OK; OK");
    let written = revision(&mut writer, "p/a");
    let reply = first.next().unwrap().replace('"', "");
    assert!(
        reply.ends_with(&format!(" [[p/a 1 {written} string]]]")),
        "{reply}"
    );

    writer.check("DEL p/a; RPUSH p/l x", ":1; :1");
    let later = words(&mut second, &format!("KELP.CHANGES p/ AFTER {written}"));
    let shown: Vec<_> = later[1..]
        .chunks(4)
        .map(|change| [&change[0], &change[1], &change[3]])
        .collect();
    assert_eq!(shown, [["p/a", "nil", "none"], ["p/l", "nil", "list"]]);
    let quiet = words(
        &mut first,
        &format!("KELP.CHANGES p/ AFTER {} BLOCK 20", later[0]),
    );
    assert_eq!(quiet.len(), 1, "{quiet:?}");
    let foreign = format!("KELP.CHANGES p/ AFTER {}000 BLOCK 0", later[0]);
    second.check_start(&foreign, "-TRIMMED this cluster has only reached");
}

#[test]
fn a_restart_keeps_the_changes_that_follow_a_large_flush() {
    let (mut cluster, mut wire) = alone();
    let before = words(&mut wire, "KELP.CHANGES p/").swap_remove(0);
    let numbers: Vec<_> = (0..4_000).map(|number| number.to_string()).collect();
    wire.check(&format!("MSET {}; FLUSHDB", numbers.join(" ")), "OK; OK");
    wire.check("SET p/a 1", "OK");
    let after = revision(&mut wire, "p/a");
    // The log records a commit only with a later entry.
    for key in ["p/b", "p/c", "p/d"] {
        wire.check(&format!("SET {key} 1"), "OK");
    }

    cluster.kill(0);
    cluster.start_node(0);
    let mut wire = cluster.wire(0);
    wire.until("EXISTS p/d", ":1");
    wire.check_part(&format!("KELP.CHANGES p/ AFTER {after}"), "p/b");
    wire.check_start(&format!("KELP.CHANGES p/ AFTER {before}"), "-TRIMMED");
}

#[test]
fn a_wait_outlasts_the_changes_of_other_keys_and_a_late_reader_is_told() {
    let (cluster, mut wire) = alone();
    let start = words(&mut wire, "KELP.CHANGES p/").swap_remove(0);
    wire.start(&format!("KELP.CHANGES p/ AFTER {start} BLOCK 0"));
    let mut writer = cluster.wire(0);
    writer.until("CLIENT LIST", "flags=b");
    let value = vec![b'v'; 1 << 20];
    for _ in 0..40 {
        writer.send_words(&[b"SET", b"other", &value]);
        writer.expect("OK");
    }
    writer.check("SET p/a 1", "OK");
    assert!(wire.next().unwrap().contains("p/a"));
    wire.check_start(
        &format!("KELP.CHANGES p/ AFTER {start}"),
        "-TRIMMED changes are kept from",
    );
}

#[test]
fn a_revision_is_the_same_on_both_ports() {
    let (cluster, mut wire) = alone();
    let written = block_on(async { cluster.client(0).put("k", "one").await })
        .unwrap()
        .revision;
    wire.check("KELP.GET k", &format!("[one {written} string]"));
    let swap = format!("SET k two IFREV {written}");
    wire.check(
        &format!("{swap}; {swap}; DELEX k IFREV {written}"),
        "OK; nil; :0",
    );
}
