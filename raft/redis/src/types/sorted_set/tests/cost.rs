//! Reads and writes of commands, for 100 members and for 10 million.

use bytes::Bytes;

use crate::collection::Collection;
use crate::layout::put_varint;
use crate::testing::{Server, last_without};
use crate::types::sorted_set::index::{COUNTERS, Index, ORDER};
use crate::types::sorted_set::position::{self, before_score};
use crate::{Context, Kind, Result, Rules};

const COUNT: u32 = 10_000_000;

/// Writes the rows of a set that lie near its ends and its middle. Member `mN` has the score and
/// rank N, and the counters are evenly spaced.
fn write_large(context: &mut Context<'_>) -> Result<()> {
    const FIRST_COUNTER: u32 = 200;
    let mut set = Collection::open_or_new(context, &"k".into(), Kind::SortedSet)?;
    set.move_to_rows(context);
    let at = |rank: u32| position::of(format!("m{rank}").as_bytes(), rank.into());
    for rank in (0..400)
        .chain(COUNT / 2 - 400..COUNT / 2 + 400)
        .chain(COUNT - 400..COUNT)
    {
        let name = format!("m{rank}");
        set.put_member_row(context, name.as_bytes(), before_score(rank.into()))?;
        context.put(set.row_key(ORDER, &at(rank)), Bytes::new())?;
    }
    for (table, spacing) in COUNTERS.into_iter().zip([256_u32, 65_536]) {
        for rank in (FIRST_COUNTER..COUNT).step_by(spacing as usize) {
            if [0, COUNT / 2, COUNT]
                .iter()
                .any(|near| near.abs_diff(rank) < 300 * spacing)
            {
                let mut count = Vec::new();
                put_varint(&mut count, spacing.min(COUNT - rank).into());
                context.put(set.row_key(table, &at(rank)), count.into())?;
            }
        }
    }
    let index = Index {
        count: COUNT.into(),
        leading: [FIRST_COUNTER.into(); 2],
        lowest: at(0),
        highest: at(COUNT - 1),
    };
    set.header.set(&index.encode());
    set.count = index.count;
    set.save(context, None)
}

fn check(server: &mut Server, cases: &[(&str, &str, (usize, usize))]) {
    let store = server.store.clone();
    let costs = cases.iter().map(|(line, reply, _)| {
        server.store = store.clone();
        assert_eq!(server.run(line), *reply, "{line}");
        (*line, *reply, server.cost)
    });
    assert_eq!(costs.collect::<Vec<_>>(), cases);
}

#[test]
fn hundred_members_cost_one_record() {
    let mut server = Server::filled("zadd k", "# m#", 100);
    check(
        &mut server,
        &[
            ("zadd k 50 new", ":1", (1, 1)),
            ("zadd k 70 m50", ":0", (1, 1)),
            ("zpopmin k", "*2 $2 m0 $1 0", (1, 1)),
            ("zrank k m50", ":50", (1, 0)),
            ("zcount k 10 19", ":10", (1, 0)),
        ],
    );
}

#[test]
fn ten_million_members_cost_few_rows_without_pages() {
    let mut server = Server::without_pages();
    server.prepare(write_large);
    check(
        &mut server,
        &[
            ("zadd k 5000000 new", ":1", (4, 5)),
            ("zadd k 1e7 a 1e7 b 1e7 c", ":3", (6, 9)),
            ("zadd k 300 m5000000", ":0", (6, 8)),
            ("zscore k m7", "$1 7", (2, 0)),
            ("zrem k m5000000", ":1", (4, 5)),
            ("zpopmin k", "*2 $2 m0 $1 0", (2, 3)),
            ("zpopmax k", "*2 $8 m9999999 $7 9999999", (4, 5)),
            ("zrange k 0 0", "*1 $2 m0", (1, 0)),
            ("zrange k -1 -1", "*1 $8 m9999999", (1, 0)),
            ("zrangebyscore k -inf (0", "*0", (1, 0)),
            ("zrank k m5000000", ":5000000", (274, 0)),
            ("zcount k 5000000 inf", ":5000000", (273, 0)),
            (
                "zrangebyscore k 0 inf limit 5000000 1",
                "*1 $8 m5000000",
                (275, 0),
            ),
            ("zremrangebyscore k 0 69", ":70", (71, 72)),
            ("zremrangebyrank k 0 -1", ":10000000", (1, 2)),
        ],
    );
}

#[test]
fn a_scan_of_few_pages_reads_no_row_of_a_name() {
    let mut server = Server::filled("zadd z", "# m#", 300);
    server.check_start("zscan z 0 count 300", "*2 $1 0 *600 $2 m0 $1 0 $2 m1");
    assert!(server.cost.0 < 10, "{:?}", server.cost);
    assert!(server.run("zscan z 0 count 299").contains(" *598 "));
    let mut old = server.clone();
    old.features = last_without(Rules::scans_small_trees);
    for cursor in [0_u64, 1 << 31, (1 << 32) - (1 << 26), 1 << 47, u64::MAX] {
        let line = format!("zscan z {cursor}");
        assert_eq!(server.run(&line), old.run(&line));
        assert!(server.cost.0 < 10, "{:?}", server.cost);
    }
    old.run("zscan z 0");
    assert!(old.cost.0 > 10, "{:?}", old.cost);
    server.run("zremrangebyrank z 100 -1");
    server.check_start("zscan z 0", "*2 $1 0 *200 ");
    assert!(server.cost.0 < 5, "{:?}", server.cost);
    server.features = last_without(Rules::scans_whole_trees);
    server.run("zscan z 0 count 300");
    assert_eq!(server.cost.0, 101);
}
