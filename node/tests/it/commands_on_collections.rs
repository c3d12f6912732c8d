//! `kelp redis`, and the commands about keys on collections and in other databases.

use std::fmt::Write as _;

use serde_json::{Value, json};

use crate::cluster::{TestCluster, assert_has};
use crate::terminal::Terminal;

/// `text` for each number below `count`, which takes the place of `#`.
fn numbered(text: &str, count: usize) -> String {
    (1..=count).fold(String::new(), |mut all, number| {
        write!(all, "{}", text.replace('#', &number.to_string())).unwrap();
        all
    })
}

#[test]
fn get_shows_every_element_of_every_type() {
    let cluster = TestCluster::start(1);
    let kelp = cluster.kelp().with_long_timeout();
    let script = format!(
        "hset h{}\nRPUSH l{}\nsadd s{}\nzadd z{}\n{}",
        numbered(" f# #", 300),
        numbered(" #", 200),
        numbered(" m#", 300),
        numbered(" -# m#", 101),
        numbered("xadd x #-0 f #\n", 101)
    );
    assert!(kelp.run_with_input("shell", script.as_bytes()).is_success());
    let sorted = |text: &str| {
        let mut lines: Vec<_> = text.lines().map(str::to_owned).collect();
        lines.sort_unstable();
        lines
    };
    for (key, line, count) in [
        ("h", "f#\t#\n", 300),
        ("s", "m#\n", 300),
        ("z", "m#\t-#\n", 101),
    ] {
        assert_eq!(
            sorted(&kelp.succeeds(&format!("get {key}"))),
            sorted(&numbered(line, count))
        );
    }
    assert_eq!(kelp.succeeds("get l"), numbered("#\n", 200));
    assert_eq!(kelp.succeeds("get x"), numbered("#-0\tf\t#\n", 101));
    let shown: Value = serde_json::from_str(&kelp.succeeds("get z -o json")).unwrap();
    assert_eq!(
        [&shown["type"], &shown["items"][100]],
        [&json!("zset"), &json!(["m1", "-1"])]
    );
    assert_eq!(
        kelp.succeeds("redis LRANGE l -2 -1 -o json"),
        "[\"199\",\"200\"]\n"
    );
    kelp.check("redis INCR l", 2, "WRONGTYPE");
}

#[test]
fn a_prefix_is_deleted_in_its_database_only() {
    let cluster = TestCluster::start(1);
    let kelp = cluster.kelp().with_long_timeout();
    kelp.succeeds(&format!(
        "redis MSET{} q v --database 3",
        numbered(" p/# v", 1_200)
    ));
    kelp.succeeds("redis SADD p/set m --database 3");
    kelp.succeeds("put p/1 zero");
    kelp.check("del --prefix= --database 3", 2, "--prefix is empty");
    assert_eq!(kelp.succeeds("del --prefix p/ --database 3"), "1201\n");
    kelp.check("del --prefix p/ --database 3", 1, "no key begins with 'p/'");
    assert_eq!(
        kelp.succeeds("get q --database 3") + &kelp.succeeds("get p/1"),
        "v\nzero\n"
    );
}

#[test]
fn lines_behind_multi_do_not_run_one_by_one() {
    let cluster = TestCluster::start(1);
    let kelp = cluster.kelp().with_long_timeout();
    assert!(
        !kelp
            .run_with_input("shell", b"MULTI\nSET k v\nEXEC\n")
            .is_success()
    );
    kelp.check("get k", 1, "no key");
}

#[test]
fn on_a_terminal_the_status_fits_and_q_leaves_top() {
    let cluster = TestCluster::start(1);
    let kelp = cluster.kelp().with_long_timeout();
    let narrow = kelp.with_program("sh".into());
    let mut status = narrow.command("-c");
    status.arg("stty cols 80 && exec \"$0\" status");
    status.arg(kelp.command("status").get_program());
    let (_, screen, _) = Terminal::start(status).end();
    assert_has(&screen, "VERSION");
    assert!(
        screen.lines().all(|line| line.chars().count() <= 80),
        "{screen}"
    );

    let mut top = Terminal::start(kelp.command("top --every 200ms"));
    top.until("WRITES/S");
    top.send("q");
    assert!(top.end().0.success());
}
