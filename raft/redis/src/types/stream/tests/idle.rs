//! XREADGROUP with CLAIM: times, costs, the index and the feature version.

use super::*;
use crate::acl::Rights;
use crate::shard::SlotCheck;
use crate::testing::{first_with, last_without};
use crate::{Request, Rules};

const CLAIM: &str = "xreadgroup group g d count 1 block 0 claim 500 streams s >";

fn pending(count: usize) -> Server {
    let mut server = server_with(count);
    server.run("xreadgroup group g c streams s >");
    assert!(server.outcome(CLAIM).blocked.is_some());
    server
}

#[track_caller]
fn assert_claims(server: &mut Server, id: u64, idle_millis: u64, count: i64) {
    let reply = server.run(CLAIM);
    let end = format!(" {id}-0 *2 $1 f $1 v :{idle_millis} :{count}");
    assert!(reply.ends_with(&end), "{reply}");
}

#[test]
fn a_claim_blocks_until_an_entry_becomes_idle() {
    let mut server = pending(2);
    server.run("xdel s 1");
    for passed in [0, 430, 69] {
        server.pass_millis(passed);
        let outcome = server.outcome(CLAIM);
        assert!(outcome.blocked.is_some() && !outcome.needs_log);
    }
    server.pass_millis(1);
    assert_claims(&mut server, 2, 500, 1);
    server.run("xnack s g fatal ids 1 2");
    assert_claims(&mut server, 2, 1_800_000_000_500, i64::MAX);
}

#[test]
fn a_claim_reads_few_of_many_pending_entries_also_in_a_copy() {
    let mut server = pending(1_100);
    assert!(cost(&mut server, CLAIM).0 < 8);
    server.check_lines("rename s t => +OK\nrename t s => +OK");
    server.run("xclaim s g c 0 700 idle 600 justid");
    assert_claims(&mut server, 700, 600, 1);
    assert!(server.cost.0 < 16, "{:?}", server.cost);
    server.check("xgroup delconsumer s g c", ":1099");
    // The record, the group, one consumer and its pending entry in two lists.
    assert_eq!(server.store.rows.len(), 1_100 + 5);
    server.pass_millis(501);
    assert_claims(&mut server, 700, 501, 2);
}

#[test]
fn a_blocked_claim_knows_when_the_next_entry_becomes_idle() {
    let mut server = pending(2);
    server.pass_millis(120);
    let wait = server.outcome(CLAIM).blocked.unwrap().claim;
    assert_eq!(wait.idle_in, Some(Duration::from_millis(380)));
    server.run("xack s g 1 2");
    assert_eq!(server.outcome(CLAIM).blocked.unwrap().claim.idle_in, None);
}

#[test]
fn only_one_claim_passes_many_deleted_entries_and_they_stay_pending() {
    let mut server = pending(1_100);
    server.run("xtrim s maxlen 0");
    server.pass_millis(500);
    let features = std::mem::replace(&mut server.features, crate::EXACT_FEATURES - 1);
    assert!(!server.outcome(CLAIM).needs_log);
    server.features = features;
    let first = server.outcome(CLAIM);
    assert!(first.blocked.unwrap().claim.has_updated_index);
    let second = server.outcome(CLAIM);
    assert!(!second.needs_log && second.work < first.work / 20);
    server.check("xack s g 1 700", ":2");
    assert!(server.run("xpending s g").starts_with("*4 :1098 "));
    server.run("xadd s 2000 f v");
    server.run("xreadgroup group g c streams s >");
    server.check("xack s g 2", ":1");
    server.pass_millis(500);
    assert_claims(&mut server, 2000, 500, 1);
}

#[test]
fn a_claim_keeps_the_entries_between_deleted_ones() {
    let mut server = pending(60);
    for id in (1..=60).filter(|id| id % 20 != 10) {
        server.run(&format!("xdel s {id}"));
    }
    server.pass_millis(500);
    let claim_all = "xreadgroup group g d claim 500 streams s >";
    assert_eq!(server.run(claim_all).matches(" :500 :1").count(), 3);
    server.pass_millis(500);
    assert_eq!(server.run(claim_all).matches(" :500 :2").count(), 3);
}

#[test]
fn the_index_has_the_documented_format() {
    let key = [1_800_000_000_000, 1, 0].map(u64::to_be_bytes);
    let tree = [b"\x01\0\0\0\0\x01\0\x1a\0\x18", key.as_flattened()].concat();
    let rows = pending(1).store.rows;
    assert!(
        rows.iter()
            .any(|(key, value)| key.ends_with(b"\x07g") && value.ends_with(&tree))
    );
}

#[test]
fn below_its_feature_version_it_is_a_syntax_error_whatever_its_keys() {
    let plain = "xreadgroup group g c claim 1 streams a b > >";
    let script = format!("eval 'return redis.call(unpack(ARGV))' 0 {plain}");
    let mut rights = Rights::none("u");
    rights.apply(b"+@all").unwrap();
    for line in [plain, &format!("kelp.once id {plain}"), &script] {
        for (rights, refusal) in [(Some(&rights), "permissions"), (None, "CROSSSLOT")] {
            for (features, text) in [
                (last_without(Rules::claims_idle_entries), "syntax error"),
                (first_with(Rules::claims_idle_entries), refusal),
            ] {
                let (mut server, slots) = (Server::at(features), SlotCheck::new(true));
                let request = Request::command(split(line), server.version);
                let outcome = server.with(|context| {
                    context
                        .with_slot_check(Some(&slots))
                        .execute_as(&request, rights)
                });
                let reply = format!("{:?}", outcome.reply);
                assert!(reply.contains(text), "{line}: {reply}");
            }
        }
    }
}
