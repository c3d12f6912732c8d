//! RESTORE of a payload in parts.

use super::*;

/// Restores the key `b`, which must be a string until the last step.
fn restore_parts(server: &mut Server, parts: &[Bytes]) -> Reply {
    let mut command = split("kelp.stage '' restore b 5000 '' replace");
    server.run("set b old");
    for part in parts.iter().chain([&Bytes::new()]) {
        server.check("type b", "+string");
        command[5].clone_from(part);
        let reply = server.call(command.clone()).reply;
        let Reply::Push(state) = &reply else {
            return reply;
        };
        let Reply::Bulk(state) = &state[0] else {
            panic!("{state:?}");
        };
        command[1].clone_from(state);
    }
    panic!("the empty part is not the last step");
}

/// The parts without the empty one. It checks that a batch can begin at each of them.
fn parts_of(payload: &[u8]) -> Vec<Bytes> {
    let mut parts = crate::rdb::split_payload(payload, 0).unwrap();
    for done_count in 1..parts.len() - 1 {
        let rest = crate::rdb::split_payload(payload, done_count).unwrap();
        assert!(rest.iter().eq(&parts[done_count..]), "{done_count}");
    }
    assert_eq!(parts.pop(), Some(Bytes::new()));
    parts
}

#[test]
fn a_payload_in_parts_restores_what_was_dumped() {
    for (add, then) in [
        ("rpush a #V", "lpop a"),
        ("sadd a #V", "sadd a x"),
        ("zadd a # #V", "zadd a 7 x"),
        ("hset a # V", "hexpire a 100 fields 3 1 200 400"),
        ("xadd a # f V", "xgroup create a g 5"),
    ] {
        let mut server = Server::new();
        server.run_each(&add.replace('V', &"v".repeat(5_000)), 1..500);
        server.run(then);
        server.run("xreadgroup group g c count 2 streams a >");
        let Reply::Bulk(payload) = server.outcome("dump a").reply else {
            panic!("{add}");
        };
        assert!(crate::rdb::split_payload(&payload[1..], 0).is_err());
        let mut parts = parts_of(&payload);
        assert_eq!(parts.len(), 3, "{add}");
        let sizes = [&payload, &parts[2]].map(|own| crate::rdb::bytes_of_one_part(own).is_some());
        assert_eq!(sizes, [false, true], "{add}");
        let mut other = server.clone();
        assert_eq!(restore_parts(&mut server, &parts), Reply::ok(), "{add}");
        assert!(
            server.outcome("dump b").reply.eq(&Reply::Bulk(payload)),
            "{add}"
        );
        server.check("pttl b", ":5000");
        server.assert_no_orphans();
        parts[1] = parts[0].clone();
        let is_refused =
            restore_parts(&mut other, &parts) == Reply::Error("ERR Bad data format".into());
        assert_eq!(is_refused, !add.starts_with("rpush"), "{add}");
        other.features = last_without(Rules::restores_in_parts);
        assert_eq!(restore_parts(&mut other, &parts), Reply::Null);
    }
}

#[test]
fn a_group_and_its_consumer_continue_in_the_next_part() {
    let (mut server, long) = (Server::new(), Bytes::from(vec![b'c'; 1 << 20]));
    server.run_each("xadd a # f v", 1..9);
    server.call([split("xadd a 9 f"), vec![long.clone()]].concat());
    for group in ["g", "h"] {
        server.run(&format!("xgroup create a {group} 0"));
        let mut read = split(&format!("xreadgroup group {group} c count 2 streams a >"));
        for consumer in ["d".into(), long.clone(), "b".into()] {
            read[3] = consumer;
            server.call(read.clone());
        }
    }
    for part_count in [4, 3] {
        let Reply::Bulk(payload) = server.outcome("dump a").reply else {
            panic!("no payload");
        };
        let parts = parts_of(&payload);
        assert_eq!(parts.len(), part_count);
        let mut old = server.clone();
        old.features = last_without(Rules::restores_groups_in_parts);
        assert!(matches!(restore_parts(&mut old, &parts), Reply::Error(_)));
        assert_eq!(restore_parts(&mut server, &parts), Reply::ok());
        assert!(server.outcome("dump b").reply.eq(&Reply::Bulk(payload)));
        assert_eq!(server.run("xinfo groups b"), server.run("xinfo groups a"));
        server.check("xack b h 1 3 5 7", ":3");
        server.run("xtrim a maxlen 0");
    }
}

#[test]
fn a_client_may_send_only_the_steps_of_restore() {
    for (line, is_allowed) in [
        ("kelp.stage '' restore b 0 x", true),
        ("kelp.stage '' restore b", false),
        ("kelp.stage '' rename a b", false),
        ("kelp.once id restore b 0 x", false),
        ("kelp.reclaim x", false),
    ] {
        assert_eq!(restore_step(&split(line)).is_some(), is_allowed, "{line}");
    }
}
