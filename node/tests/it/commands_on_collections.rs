//! `kelp redis`, and the commands about keys on collections and in other databases.

use std::fmt::Write as _;
use std::io::Read as _;
use std::process::{Output, Stdio};

use serde_json::{Value, json};

use crate::cluster::{TestCluster, assert_has, block_on};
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
    let kelp = cluster.kelp();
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

/// The output of `kelp get jobs`, if a job is popped while it waits for its reader.
fn get_beside_a_pop(count: usize, bytes: usize) -> Output {
    let cluster = TestCluster::start(1);
    let kelp = cluster.kelp();
    kelp.succeeds("redis RPUSH jobs first");
    let (client, job) = (cluster.client(0), "j".repeat(bytes));
    block_on(async {
        for jobs in vec![&job[..]; count].chunks((1_usize << 20).div_ceil(bytes)) {
            let words = ["RPUSH", "jobs"].iter().chain(jobs);
            client
                .command_with::<()>(words, &crate::cluster::long_timeout())
                .await
                .unwrap();
        }
    });
    let mut get = kelp.command("get jobs");
    let mut get = get
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    get.stdout
        .as_mut()
        .unwrap()
        .read_exact(&mut [0; 6])
        .unwrap();
    kelp.succeeds("redis LPOP jobs");
    get.wait_with_output().unwrap()
}

#[test]
fn get_shows_a_list_as_it_was_at_one_time_or_fails() {
    let output = get_beside_a_pop(5_000, 99);
    assert!(output.status.success());
    assert_eq!(output.stdout.len(), 5_000 * 100);
    // Seventeen of these are more than a reply.
    let output = get_beside_a_pop(17, 3 << 20);
    assert_eq!(output.status.code(), Some(5));
    assert_has(
        &String::from_utf8_lossy(&output.stderr),
        "has changed meanwhile",
    );
}

#[test]
fn scan_and_watch_name_a_string_whose_value_is_too_long() {
    let cluster = TestCluster::start(1);
    let kelp = cluster.kelp();
    kelp.succeeds("redis SETBIT bits 200000000 1");
    assert_eq!(kelp.succeeds("scan"), "bits\t\ttype=string\n");
    kelp.check("scan -o raw", 2, "'bits' holds a very long string");
    assert_eq!(
        kelp.succeeds("watch bits --after 1 --count 1"),
        "string\tbits\n"
    );
    let change = kelp.succeeds("watch bits --after 1 --count 1 -o json");
    assert_eq!(change, kelp.succeeds("scan -o json"));
    assert_has(&change, r#""type":"string""#);
}

#[test]
fn a_prefix_is_deleted_in_its_database_only() {
    let cluster = TestCluster::start(1);
    let kelp = cluster.kelp();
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
    let kelp = cluster.kelp();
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
    let kelp = cluster.kelp();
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
