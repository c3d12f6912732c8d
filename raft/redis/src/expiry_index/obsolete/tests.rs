use super::*;
use crate::layout::RECORD;
use crate::testing::{Random, Server, split};

const DAY: u64 = 86_400_000;

fn view(server: &Server) -> IndexView<'_> {
    IndexView {
        store: &server.store,
        clock: server.environment.clock,
        unix_offset: server.environment.unix_offset,
    }
}

/// Does what the leader does. Returns the writes.
fn prune_all(server: &mut Server) -> usize {
    let mut write_count = 0;
    for mut rest in view(server).distant_spans() {
        while !rest.is_empty() {
            if let Some(command) = view(server).step(&mut rest).unwrap() {
                assert!(matches!(server.call(command).reply, Reply::Integer(1..)));
                write_count += server.cost.1;
            }
        }
    }
    write_count
}

/// When the sweep reads the record of each row, with the row's user key.
fn visits(server: &Server) -> Vec<(Deadline, Bytes)> {
    let visit = |(row, value): (&Bytes, &Bytes)| {
        let (time, _, key) = decode_expiry_key(row)?;
        Some((
            time.with_millis(visit_time(time.millis(), value)),
            row.slice_ref(key),
        ))
    };
    server.store.rows.iter().filter_map(visit).collect()
}

#[test]
fn a_key_keeps_one_row_for_each_deadline_that_it_still_has() {
    let date = Server::new().environment.clock + 40 * DAY;
    for (lines, count) in [
        ("set k v ex 9000000", 1),
        ("set k v ex 9000000; del k", 0),
        ("set k v ex 9000000; flushdb", 0),
        ("set k v pxat DATE; flushall", 0),
        ("set k v ex 9000000; set k w", 0),
        ("set k v ex 9000000; persist k", 0),
        ("set k v ex 9000000; rename k other; move other 1", 1),
        ("set k v ex 9000000; expire k 90000; expire k 9000", 1),
        ("set k v ex 9000; expire k 90000; expire k 9000000", 1),
        (
            "set k v ex 9000; del k; set k v ex 90000; del k; set k v ex 9000000",
            1,
        ),
        ("set k v ex 9000; pexpireat k DATE", 1),
        ("hsetex k ex 9000000 fields 1 f v; hpersist k fields 1 f", 0),
        ("hset k f v g v; hexpire k 9000000 fields 1 f; hdel k f", 0),
        ("hset k f v; pexpireat k DATE; hexpire k 9000 fields 1 f", 2),
        ("hset k f v; expire k 9000; hexpire k 9000 fields 1 f", 2),
        // The sweep comes soon enough.
        ("set k v ex 50; del k", 1),
    ] {
        let mut server = Server::new();
        for line in lines.replace("DATE", &date.to_string()).split("; ") {
            assert!(!server.run(line).starts_with('-'), "{line}");
        }
        prune_all(&mut server);
        assert_eq!(visits(&server).len(), count, "{lines}");
    }
}

#[test]
fn each_deadline_keeps_a_row_whatever_is_written_and_pruned() {
    let templates = [
        "set KEY v ex|exat TIME",
        "set KEY v",
        "expire|expireat KEY TIME",
        "persist|del KEY",
        "hset KEY f|g v",
        "hsetex KEY ex|exat TIME fields 1 f|g v",
        "hexpire|hexpireat KEY TIME fields 1 f|g",
        "hpersist KEY fields 1 f|g",
        "hdel KEY f|g",
        "rename KEY KEY",
    ];
    let times = [
        "90000",
        "100000",
        "130000",
        "9000000",
        "1800100000",
        "1809000000",
    ];
    let words: &[(&str, &[&str])] = &[("KEY", &["a", "b"]), ("TIME", &times)];
    let (mut server, mut write_count) = (Server::new(), 0);
    for (at, line) in Random::new(1)
        .lines(3_000, &templates, words)
        .iter()
        .enumerate()
    {
        server.run(line);
        server.pass_millis(10_000);
        if at % 5 == 0 {
            write_count += prune_all(&mut server);
        }
        let visits = visits(&server);
        for (row, record) in server.store.rows.iter().filter(|row| row.0[0] == RECORD) {
            let value = Stored::decode(record.clone()).unwrap().whole().unwrap();
            let field = (value.kind == Kind::Hash).then(|| hash::earliest_date(&value).unwrap());
            for deadline in value
                .deadline
                .into_iter()
                .chain(field.flatten().map(Deadline::Date))
            {
                let is_in_time = |(time, key): &(Deadline, Bytes)| {
                    *key == row[2..]
                        && time.with_millis(deadline.millis()) == deadline
                        && time.millis() <= deadline.millis()
                };
                assert!(visits.iter().any(is_in_time), "{at}: {line}");
            }
        }
    }
    assert!(write_count > 300, "{write_count}");
}

#[test]
fn many_rows_go_by_a_few_ranges_that_spare_a_key_which_is_back() {
    let mut server = Server::new();
    server.run_each("set k# v ex 9000000", 0..2_500);
    server.run("flushall");
    let [mut rest, _] = view(&server).distant_spans();
    let command = view(&server).step(&mut rest).unwrap().unwrap();
    let (_, key) = visits(&server).swap_remove(500);
    server.call([split("set"), vec![key.clone()], split("v ex 9000000")].concat());
    assert_eq!(server.call(command).reply, Reply::Integer(999));
    assert_eq!(server.cost.1 + prune_all(&mut server), 4);
    assert!(visits(&server).iter().map(|(_, key)| key).eq([&key]));
}

#[test]
fn only_rows_of_the_index_are_pruned_and_only_from_version_22() {
    let mut server = Server::new();
    server.check(r#"kelp.prune "\x01\x00a" "\x01\x00z""#, "-ERR syntax error");
    server.check(
        r#"kelp.prune "\x0200000000\x00a" "\x05""#,
        "-ERR syntax error",
    );
    server.features = crate::EXACT_FEATURES - 1;
    server.check_start("kelp.prune a b", "-ERR unknown command");
}
