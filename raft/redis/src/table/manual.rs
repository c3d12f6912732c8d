//! Generates the manual's list of commands. `KELP_UPDATE_GOLDEN` writes it.

use std::collections::BTreeSet;

use super::*;
use crate::testing::assert_golden;

#[test]
fn the_manual_lists_every_command() {
    let mut page = "# Redis commands\n\nThis page is generated from the command table. [Redis clients](clients.md) has the differences from Redis.\n".to_owned();
    for group in all().iter().map(|spec| spec.group).collect::<BTreeSet<_>>() {
        writeln!(page, "\n## Group `{group}`\n").unwrap();
        page += "| Command | Effect |\n|---|---|\n";
        for spec in all().iter().filter(|spec| {
            spec.group == group && !spec.has(Flag::Internal) && !spec.name.ends_with("|help")
        }) {
            let name = spec.name.replace('|', " ").to_uppercase();
            writeln!(page, "| {name} | {} |", spec.summary).unwrap();
        }
    }
    assert_golden("../../docs/redis/commands.md", &page);
}
