//! Generates the manual's list of commands. `KELP_UPDATE_GOLDEN` writes it.

use std::collections::BTreeSet;

use super::*;
use crate::testing::assert_golden;

const INTRODUCTION: &str = r"# Redis commands

This page is generated from the command table and `raft/redis/src/table/syntax.txt`.
[The Redis reference](redis.md) has the differences from Redis.
The `KELP.` commands have [their own page](kelp-commands.md).

| Notation | Meaning |
|---|---|
| `WORD`, `word` | A keyword, which you can type in any case; a value that you supply |
| `[a]` | Optional |
| `(a \| b)`, `[a \| b]` | One of these; at most one of these |
| `a...`, `(a b)...` | May be repeated |
| `numkeys`, `numfields`, `numids`, `numvertices` | How many keys, fields, ids or vertices follow |
| `start`, `stop` | Indexes from 0, both included. Negative ones count from the end. |
| `min`, `max` by score | `5` is included and `(5` is not. `-inf` and `+inf` are the ends. |
| `min`, `max` by name | `[a` is included and `(a` is not. `-` and `+` are the ends. |
| `first-id`, `last-id` | `5-1` is included and `(5-1` is not. `-` and `+` are the ends. |
| `encoding` | A signed or unsigned width in bits: `i1` to `i64`, or `u1` to `u63` |

The time argument of a blocking command is its timeout. With 0, the command waits without a limit.
";

#[test]
fn the_manual_lists_every_command() {
    let mut page = INTRODUCTION.to_owned();
    for group in all().iter().map(|spec| spec.group).collect::<BTreeSet<_>>() {
        writeln!(page, "\n## Group `{group}`\n").unwrap();
        for (spec, line) in syntax::lines().filter(|(spec, _)| spec.group == group) {
            writeln!(page, "- `{line}`: {}", spec.summary).unwrap();
        }
    }
    assert_golden("../../docs/reference/redis-commands.md", &page);
}
