//! Generates the manual's list of commands. `KELP_UPDATE_GOLDEN` writes it.

use std::collections::BTreeSet;

use super::*;

#[test]
#[expect(clippy::disallowed_methods, reason = "the page is a file")]
fn the_manual_lists_every_command() {
    let mut page = "# Redis commands\n\nThis page is generated from the command table. [Redis clients](clients.md) has the differences from Redis.\n".to_owned();
    for group in all().iter().map(|spec| spec.group).collect::<BTreeSet<_>>() {
        write!(
            page,
            "\n## Group `{group}`\n\n| Command | Effect |\n|---|---|\n"
        )
        .unwrap();
        for spec in all().iter().filter(|spec| {
            spec.group == group && !spec.has(Flag::Internal) && !spec.name.ends_with("|help")
        }) {
            writeln!(
                page,
                "| {} | {} |",
                spec.name.replace('|', " ").to_uppercase(),
                spec.summary
            )
            .unwrap();
        }
    }
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/redis/commands.md");
    if std::env::var_os("KELP_UPDATE_GOLDEN").is_some() {
        std::fs::write(path, &page).unwrap();
    }
    assert!(
        std::fs::read_to_string(path).unwrap() == page,
        "run this test with KELP_UPDATE_GOLDEN=1"
    );
}
