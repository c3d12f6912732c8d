//! What feature version 12 takes, and the version before it refuses.

use bytes::Bytes;
use kelp_wire::LARGE_VALUE_BYTES_MAX;

use crate::testing::{Server, first_with, last_without, split, transaction};
use crate::{Reply, Rules, WORK_MAX};

const MIB: usize = 1 << 20;

/// A server at the version before, and one at this version. Each has the list `l` of one MiB.
fn servers() -> [Server; 2] {
    [
        last_without(Rules::has_large_values),
        first_with(Rules::has_large_values),
    ]
    .map(|features| {
        let mut server = Server::at(features);
        server.call_with("rpush l", vec![b'x'; MIB]);
        server
    })
}

fn error_of(reply: Reply) -> String {
    match reply {
        Reply::Error(text) => String::from_utf8_lossy(&text).into_owned(),
        _ => String::new(),
    }
}

#[test]
fn strings_and_elements_reach_16_mib() {
    let [mut old, mut new] = servers();
    let value = Bytes::from(vec![b'v'; LARGE_VALUE_BYTES_MAX]);
    for line in ["set s", "rpush l", "hset h f"] {
        assert_ne!(
            error_of(old.call_with(line, value.clone()).reply),
            "",
            "{line}"
        );
        assert_eq!(
            error_of(new.call_with(line, value.clone()).reply),
            "",
            "{line}"
        );
    }
    assert!(new.bulk("hget h f") == value);
    let longer = new.call_with("set s", vec![b'v'; LARGE_VALUE_BYTES_MAX + 1]);
    assert!(error_of(longer.reply).contains("(16777216 bytes)"));
    let entry = new.call([split("xadd x * f"), vec![value.clone(); 3]].concat());
    assert!(error_of(entry.reply).contains("over 17825792 bytes"));
}

#[test]
fn a_script_spends_the_work_of_finished_commands_again_up_to_a_limit() {
    let script = |count: usize| {
        let call = "redis.call('lpos', 'l', 'none')";
        format!("eval \"redis.call('set', 'k', 1) for i = 1, {count} do {call} end\" 0")
    };
    let [mut old, mut new] = servers();
    let count = usize::try_from(WORK_MAX / new.outcome(&script(1)).work).unwrap();
    new.check("del k", ":1");
    assert!(old.outcome(&script(2 * count)).is_over_budget);
    assert!(new.outcome(&script(4 * count)).is_over_budget);
    new.check("exists k", ":0");
    let outcome = new.outcome(&script(2 * count));
    assert!(!outcome.is_over_budget && outcome.work > WORK_MAX);
}

#[test]
fn a_transaction_does_not_get_back_the_work_of_its_replies() {
    let [_, mut server] = servers();
    let mut run = |line: &str| server.execute(&transaction(vec![split(line); 600]));
    assert!(!run("lpos l none").is_over_budget);
    assert!(run("lindex l 0").is_over_budget);
}

#[test]
fn pending_rows_keep_three_quarters_of_their_work() {
    let counts = servers().map(|mut server| {
        let mut count = 0_u32;
        server.work(|context| {
            context.charge(WORK_MAX - 1_000_000)?;
            loop {
                context.put(count.to_be_bytes().to_vec().into(), Bytes::new())?;
                count += 1;
            }
        });
        count
    });
    assert_eq!(
        counts,
        [1_000_000 / (1_024 + 4 * 4), 1_000_000 / (768 + 2 * 4)]
    );
}

#[test]
fn a_trial_with_a_lower_budget_leaves_only_a_write_to_the_log() {
    let reads = "for i = 1, 9 do redis.call('lpos', 'l', 'none') end";
    let needs_log = servers().map(|mut server| {
        server.environment.work_max = 4 << 20;
        ["", "redis.call('set', 'k', 1)"].map(|first| {
            let outcome = server.outcome(&format!("eval \"{first} {reads}\" 0"));
            assert!(outcome.is_over_budget);
            outcome.needs_log
        })
    });
    assert_eq!(needs_log, [[false, false], [false, true]]);
}
