//! Ranks and counters of a large set against a sorted vector.

use bytes::Bytes;

use crate::collection::tree::PAGES;
use crate::layout::element_prefix;
use crate::testing::{Random, Server};
use crate::types::sorted_set::index::has_counter;
use crate::types::sorted_set::position;
use crate::{Reply, Row};

/// A member is named by its score. These have counters of both levels.
const HIGH_COUNTERS: [u32; 8] = [
    23_827, 46_754, 112_470, 139_016, 163_117, 168_015, 247_047, 371_934,
];

fn name(score: u32) -> Bytes {
    score.to_string().into()
}

/// The rows of a key without their prefix, except pages, which depend on the order of the writes.
fn rows(server: &Server, key: &[u8]) -> Vec<Row> {
    let prefix = element_prefix(0, key, 0);
    let rows = server
        .store
        .rows
        .iter()
        .filter(|(key, _)| key.starts_with(&prefix[..prefix.len() - 8]));
    rows.map(|(key, value)| (key.slice(prefix.len()..), value.clone()))
        .filter(|(rest, _)| rest[0] != PAGES)
        .collect()
}

fn change(server: &mut Server, model: &mut Vec<u32>, random: &mut Random, pool: &[u32]) {
    let size = random.pick(&[1, 3, 70, 200]);
    let mut chosen: Vec<_> = (0..size).map(|_| random.pick(pool)).collect();
    chosen.extend([(); 2].map(|()| random.pick(&HIGH_COUNTERS)));
    let list = |word: fn(&u32) -> String| chosen.iter().map(word).collect::<String>();
    let size = size.min(model.len());
    match random.below(10) {
        0 => {
            server.run(&format!("zrem k{}", list(|score| format!(" {score}"))));
            model.retain(|score| !chosen.contains(score));
        }
        1 => {
            server.run(&format!("zpopmin k {size}"));
            model.drain(..size);
        }
        2 => {
            server.run(&format!("zpopmax k {size}"));
            model.truncate(model.len() - size);
        }
        3 => {
            let (low, high) = (chosen[0], chosen[0] + 70_000);
            server.run(&format!("zremrangebyscore k {low} ({high}"));
            model.retain(|score| !(low..high).contains(score));
        }
        kind => {
            if kind == 4 {
                let halved = list(|score| format!(" {} {score}", score / 2));
                server.run(&format!("zadd k{halved}"));
            }
            let pairs = list(|score| format!(" {score} {score}"));
            server.run(&format!("zadd k{pairs}"));
            model.extend(chosen);
            model.sort_unstable();
            model.dedup();
        }
    }
}

#[test]
fn ranks_agree_with_a_model_while_counters_are_added_and_removed() {
    assert_ranks_agree(Server::without_pages());
}

#[test]
fn ranks_agree_with_a_model_while_pages_are_split_and_merged() {
    assert_ranks_agree(Server::new());
}

fn assert_ranks_agree(mut server: Server) {
    let has_counter =
        |score: u32, level| has_counter(&position::of(&name(score), score.into()), level);
    assert!(HIGH_COUNTERS.iter().all(|score| has_counter(*score, 1)));
    let scores = (HIGH_COUNTERS[0]..HIGH_COUNTERS[7] + 9_000).step_by(13);
    let pool: Vec<_> = scores
        .filter(|score| score % 16 == 0 || has_counter(*score, 0))
        .chain(0..20)
        .collect();
    let (mut model, mut random) = (Vec::new(), Random::new(1));
    server.environment.inline_count_max = 0;
    let mut count_max = 0;
    for step in 0..400 {
        change(&mut server, &mut model, &mut random, &pool);
        server.check("zcard k", &format!(":{}", model.len()));
        count_max = count_max.max(model.len());
        for _ in 0..model.len().min(2) {
            let [low, high] = [(); 2].map(|()| random.below(model.len()));
            let (low, high) = (low.min(high), low.max(high));
            let (from, to, offset) = (model[low], model[high], high - low);
            for (line, expected) in [
                (format!("zrank k {from}"), Reply::count(low)),
                (format!("zcount k ({from} {to}"), Reply::count(offset)),
                (format!("zrange k {high} {high}"), Reply::bulks([name(to)])),
                (
                    format!("zrangebyscore k {from} {to} limit {offset} 2"),
                    Reply::bulks([name(to)]),
                ),
                (
                    format!("zrevrangebyscore k {to} {from} limit {offset} 2"),
                    Reply::bulks([name(from)]),
                ),
            ] {
                assert_eq!(server.outcome(&line).reply, expected, "{step}: {line}");
            }
        }
        if step % 40 == 0 {
            server.run("zrangestore copy k 0 -1");
            assert_eq!(rows(&server, b"k"), rows(&server, b"copy"));
        }
    }
    assert!(count_max > 800, "{count_max}");
    server.run("zremrangebyrank k 0 -1");
    server.run("zpopmax copy 100000");
    assert!(server.store.rows.is_empty());
}
