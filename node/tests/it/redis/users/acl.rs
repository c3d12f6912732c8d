//! The ACL commands, and the records that users leave.

use super::*;

#[test]
fn users_are_changed_as_a_whole_and_described_without_hashes() {
    closed(with_logins(), async |mut admin, _| {
        let set = "ACL SETUSER u on >one >two <one cert=web %R~a:* ~b +@read -keys";
        admin.check(set, "OK").await;
        let unknown =
            "-ERR Error in ACL SETUSER modifier '+no': Unknown command or category name in ACL";
        admin.check("ACL SETUSER u off +no", unknown).await;
        let described = "[flags [on] passwords [2] commands -@all +@read -keys keys %R~a:* ~b \
                         channels &* selectors [] certificates [web]]";
        admin.check("ACL GETUSER u", described).await;
        let listed = admin.ask("ACL LIST").await;
        let line = "\"user u on #2 cert=web %R~a:* ~b &* -@all +@read -keys\"";
        assert!(listed.contains(line), "{listed}");
        admin.check("ACL USERS", "[admin default legacy u]").await;
        let built_in = "-ERR The 'default' user cannot be removed";
        admin.check("ACL DELUSER u default", built_in).await;
        admin
            .check("ACL DELUSER u v; ACL GETUSER u", ":1; nil")
            .await;
    });
}

#[test]
fn the_other_subcommands_answer_as_in_redis() {
    alone(async |mut wire| {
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
            wire.check(command, reply).await;
        }
        for command in [
            "ACL LOAD",
            "ACL SAVE",
            "ACL GENPASS 0",
            "ACL GENPASS 4097",
            "ACL CAT a b",
        ] {
            wire.check_start(command, "-ERR").await;
        }
        wire.check_part("ACL CAT", "\"operate\"").await;
        let passwords = [wire.ask("ACL GENPASS").await, wire.ask("ACL GENPASS").await];
        assert_ne!(passwords[0], passwords[1]);
        assert_eq!(passwords[0].trim_matches('"').len(), 64);
        assert_eq!(wire.ask("ACL GENPASS 5").await.trim_matches('"').len(), 2);
    });
}

#[test]
fn clients_are_listed_and_closed_by_user() {
    closed(with_logins(), async |mut admin, cluster| {
        let mut first = user(&mut admin, cluster, "u", "-@all").await;
        let mut second = user(&mut admin, cluster, "v", "-@all").await;
        let listed = admin.ask("CLIENT LIST").await;
        for name in ["admin", "u", "v"] {
            assert!(listed.contains(&format!(" user={name} ")), "{listed}");
        }
        admin.check("CLIENT KILL USER u", ":1").await;
        assert_eq!(first.next().await, None);
        second.check("PING", "PONG").await;
    });
}

#[test]
fn the_log_has_the_refusals_of_all_ports_and_no_unknown_name() {
    closed(with_logins(), async |mut admin, cluster| {
        let mut wire = user(&mut admin, cluster, "u", "+get ~a").await;
        for command in [
            "GET b",
            "SET a v",
            "GET b",
            "AUTH hunter2 x",
            "AUTH admin x",
        ] {
            wire.check_start(command, "-").await;
        }
        admin.check("ACL SETUSER default on -@all", "OK").await;
        assert!(cluster.client(0).delete("a").await.is_err());
        let log = admin.ask("ACL LOG").await.replace('"', "");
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
        admin
            .check("ACL LOG 0; ACL LOG RESET; ACL LOG", "[]; OK; []")
            .await;
    });
}

#[test]
fn no_password_is_shown_to_other_clients() {
    closed(with_logins(), async |mut admin, cluster| {
        let mut monitor = user(&mut admin, cluster, "m", "+monitor ~*").await;
        monitor.check("MONITOR", "OK").await;
        admin
            .check("CONFIG SET slowlog-log-slower-than 0", "OK")
            .await;
        let mut wire = Wire::with_certificate(cluster, 0, "admin").await;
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
            shown.push(wire.ask(command).await);
        }
        while !shown.last().is_some_and(|line| line.contains("\"ECHO\"")) {
            shown.push(monitor.next().await.expect("it monitors"));
        }
        shown.push(admin.ask("SLOWLOG GET -1").await);
        shown.extend(cluster.audit(0));
        let shown = shown.join("\n");
        assert!(shown.contains("\"SETUSER\" \"(redacted)\""), "{shown}");
        assert!(!shown.contains("hunter2"), "{shown}");
    });
}

#[test]
fn bulk_deletes_and_administration_are_audited_with_their_user() {
    closed(with_logins(), async |mut admin, cluster| {
        let mut limited = user(&mut admin, cluster, "v", "+@all ~a").await;
        let mut wire = user(&mut admin, cluster, "u", "+@all ~*").await;
        let before = cluster.audit(0).len();
        assert_eq!(outcome(&mut limited, "FLUSHALL").await, 'D');
        wire.check("MULTI; FLUSHALL; DISCARD; DEL a b", "OK; QUEUED; OK; :0")
            .await;
        wire.check("FLUSHALL; SWAPDB 0 1", "OK; OK").await;
        wire.check(&format!("UNLINK{}", " k".repeat(1_000)), ":0")
            .await;
        wire.check(
            "MULTI; SELECT 2; FLUSHDB; EXEC",
            "OK; QUEUED; QUEUED; [OK OK]",
        )
        .await;
        let commands = "CONFIG SET hz 7; CONFIG GET hz; SLOWLOG RESET; CLIENT KILL USER v; SET k v";
        admin.check(commands, "OK; [hz 7]; OK; :1; OK").await;
        let expected = [
            "u: flushall",
            "u: swapdb",
            "u: unlink of 1000 keys in database 0",
            "u: flushdb in database 2",
            "admin: config set hz",
            "admin: slowlog reset",
            "admin: client kill",
        ];
        assert_eq!(cluster.audit(0)[before..], expected);
    });
}
