//! The ACL commands, and the records that users leave.

use super::*;

#[test]
fn the_other_subcommands_answer_as_in_redis() {
    let (_cluster, mut wire) = alone();
    for (command, reply) in [
        ("ACL WHOAMI", "default"),
        ("ACL CAT transaction", "[discard exec multi unwatch watch]"),
        ("ACL CAT x", "-ERR Unknown category 'x'"),
        ("ACL DRYRUN x get k", "-ERR User 'x' not found"),
        ("ACL DRYRUN default x", "-ERR Command 'x' not found"),
        (
            "ACL DRYRUN default get",
            "-ERR wrong number of arguments for 'get' command",
        ),
        ("ACL LOG x", "-ERR value is not an integer or out of range"),
        ("CLIENT KILL USER x", "-ERR No such user 'x'"),
    ] {
        wire.check(command, reply);
    }
    for command in [
        "ACL LOAD",
        "ACL SAVE",
        "ACL GENPASS 0",
        "ACL GENPASS 4097",
        "ACL CAT a b",
    ] {
        wire.check_start(command, "-ERR");
    }
    wire.check_part("ACL CAT", "\"operate\"");
    let passwords = [wire.ask("ACL GENPASS"), wire.ask("ACL GENPASS")];
    assert_ne!(passwords[0], passwords[1]);
    assert_eq!(passwords[0].trim_matches('"').len(), 64);
    assert_eq!(wire.ask("ACL GENPASS 5").trim_matches('"').len(), 2);
}

#[test]
fn the_log_has_the_refusals_of_all_ports_and_no_unknown_name() {
    let (cluster, mut admin) = closed();
    let mut wire = user(&mut admin, &cluster, "u", "+get ~a");
    for command in [
        "GET b",
        "SET a v",
        "GET b",
        "AUTH hunter2 x",
        "AUTH admin x",
    ] {
        wire.check_start(command, "-");
    }
    admin.check("ACL SETUSER default on -@all", "OK");
    assert!(block_on(cluster.client(0).delete("a")).is_err());
    let log = admin.ask("ACL LOG").replace('"', "");
    let entries = log.split("[count ").skip(1);
    let entries = entries.filter_map(|entry| Some(entry.split_once(" age-seconds")?.0));
    let expected = [
        ":1 reason command context toplevel object del username default",
        ":1 reason auth context toplevel object AUTH username admin",
        ":1 reason auth context toplevel object AUTH username (unknown)",
        ":2 reason key context toplevel object b username u",
        ":1 reason command context toplevel object set username u",
    ];
    assert_eq!(entries.collect::<Vec<_>>(), expected);
    assert!(
        log.contains(" port=client ") && !log.contains("hunter2"),
        "{log}"
    );
    admin.check("ACL LOG 0; ACL LOG RESET; ACL LOG", "[]; OK; []");
}

#[test]
fn no_password_is_shown_to_other_clients() {
    let (cluster, mut admin) = closed();
    let mut monitor = user(&mut admin, &cluster, "m", "+monitor ~*");
    monitor.check("MONITOR", "OK");
    admin.check("CONFIG SET slowlog-log-slower-than 0", "OK");
    let mut wire = cluster.certified_wire(0, "admin");
    let mut shown = Vec::new();
    for command in [
        "ACL SETUSER u on >hunter2",
        "ACL SETUSER u hunter2",
        "ACL SETUSER u <hunter2x",
        "ACL DRYRUN u AUTH hunter2",
        "CONFIG SET requirepass hunter2",
        "AUTH hunter2",
        "AUTH hunter2 u",
        "HELLO 2 AUTH u hunter2",
        "ECHO end",
    ] {
        shown.push(wire.ask(command));
    }
    while !shown.last().is_some_and(|line| line.contains("\"ECHO\"")) {
        shown.push(monitor.next().expect("it monitors"));
    }
    shown.push(admin.ask("SLOWLOG GET -1"));
    shown.extend(cluster.nodes[0].audit());
    let shown = shown.join("\n");
    assert!(shown.contains("\"SETUSER\" \"(redacted)\""), "{shown}");
    assert!(!shown.contains("hunter2"), "{shown}");
}

#[test]
fn reports_name_only_the_keys_and_channels_that_their_reader_may_read() {
    let (cluster, mut admin) = closed();
    let mut refused = user(&mut admin, &cluster, "u", "+@all");
    let mut limited = user(&mut admin, &cluster, "l", "+@all +@admin ~a:* &a:*");
    admin.check("CONFIG SET slowlog-log-slower-than 0", "OK");
    admin.check("MSET a:1 v b:secret v; SET b:secret secret", "OK; OK");
    for command in [
        "GET a:2",
        "GET b:secret",
        "PUBLISH a:3 m",
        "PUBLISH secret m",
    ] {
        refused.check_start(command, "-NOPERM");
    }
    for (report, own) in [
        ("SLOWLOG GET -1", ["a:1", "a:2"]),
        ("ACL LOG", ["a:2", "a:3"]),
    ] {
        admin.check_part(report, "secret");
        let shown = limited.ask(report);
        assert!(own.iter().all(|name| shown.contains(name)), "{shown}");
        assert!(!shown.contains("secret"), "{shown}");
    }
}
