//! Tests across the whole command table, and of the encodings that all commands share.

mod allocations;
mod bad_input;
mod budget;
mod encodings;
pub(crate) mod in_place;
mod many_inputs;
mod pages;
mod release_0_3;
mod sizes;
mod slot_rule;
mod version_23;
mod work;

use bytes::Bytes;

use crate::testing::{Server, split};

/// Small, so that commands that use all of it are quick.
const WORK_MAX: u64 = 1 << 20;

/// The commands and options that need feature version 9.
const NEW_EXAMPLES: &str = include_str!("../testdata/examples_0_3.txt");

/// The commands and options that need feature version 23.
const EXAMPLES_23: &str = include_str!("../testdata/examples_commands_23.txt");

/// The files of examples belong to the golden logs of earlier feature versions.
const PRUNE_EXAMPLE: &str = r#"kelp.prune "\x02\x00\x00\x00\x00\x00\x00\x00\x00\x00a" "\x02\xff""#;

/// At least one call of each data command, on the keys of [`fixture`].
fn examples() -> impl Iterator<Item = Vec<Bytes>> {
    let lines = include_str!("../testdata/examples.txt").lines();
    let own = include_str!("../testdata/examples_own.txt").lines();
    let lines = lines
        .chain(NEW_EXAMPLES.lines())
        .chain(own)
        .chain(EXAMPLES_23.lines());
    lines.chain([PRUNE_EXAMPLE]).map(split)
}

pub(crate) fn fixture(inline_count_max: usize) -> Server {
    fixture_in(Server::new(), inline_count_max)
}

fn fixture_in(mut server: Server, inline_count_max: usize) -> Server {
    server.environment.inline_count_max = inline_count_max;
    server.environment.work_max = WORK_MAX;
    for line in include_str!("../testdata/fixture.txt").lines() {
        server.run_each(line, 0..if line.contains('#') { 3 } else { 1 });
    }
    server
}
