//! Makes the command that undoes each of the last deletions in the audit records.

use std::fmt::Write as _;
use std::path::Path;

use kelp_command::words::for_shell;
use kelp_command::{Failure, terminal};

use crate::access::audit::{self, Row, utc};
use crate::base::connection::Target;
use crate::base::output::printable;
use crate::cluster::shard::routing::ShardChoice;

/// They fit a screen, and `kelp audit` has all.
const SHOWN_MAX: usize = 5;

/// The failure of an undo without `--until`. It prints the commands first.
pub(super) fn advice(target: &Target, backup: &Path) -> Failure {
    terminal::message(match audit::rows(target, ShardChoice::default(), 0, None) {
        Ok(rows) => commands(&rows, &for_shell(backup.display())),
        Err(failure) => format!("the audit records cannot be read: {failure}"),
    });
    Failure::usage(
        "--until must name the last change to keep, by its revision or by a time such as \
         2026-03-01T14:05:00Z; nothing was changed",
    )
}

fn commands(rows: &[Row], backup: &str) -> String {
    let (mut text, mut shown) = (String::new(), Vec::<&Row>::new());
    for row in rows.iter().rev() {
        if shown.len() == SHOWN_MAX {
            break;
        }
        let (entry, id) = (&row.entry, row.entry.flush_id());
        // A flush has a record in each shard.
        let is_shown = id.is_some() && shown.iter().any(|own| own.entry.flush_id() == id);
        let Some(flags) = flags(row).filter(|_| !is_shown) else {
            continue;
        };
        let what = entry.command.split(", id ").next().unwrap_or_default();
        let what = printable(&format!("{}: {what}", entry.user));
        let time = utc(entry.time_ms);
        _ = write!(text, "\n  {time} {what}\n    kelp undo {backup} {flags}");
        shown.push(row);
    }
    if shown.is_empty() {
        return "the audit records have no flush, no deleted range, and no deletion of 1,000 keys or more"
            .to_owned();
    }
    format!("the last large deletions, the newest first; try their commands with --dry-run:{text}")
}

/// The flags that select as little as the record of a deletion allows; `None` for any other.
fn flags(
    Row {
        entry,
        shard,
        until,
    }: &Row,
) -> Option<String> {
    let revision = entry.revision_before?;
    let mut flags = match (until, shard) {
        (Some(until), _) => format!("--until {until}"),
        (None, Some(shard)) => format!("--shard {shard} --until revision:{revision}"),
        (None, None) => format!("--until revision:{revision}"),
    };
    let command = &entry.command;
    if command.starts_with("swapdb") {
        return None;
    } else if command.starts_with("flushall") {
        // It leaves the databases that Redis does not have.
        flags += " --database 0-15";
    } else if let Some((what, rest)) = command.rsplit_once(" in database ") {
        let database = rest.split(',').next()?.parse::<u8>().ok()?;
        _ = write!(flags, " --database {database}");
        flags.extend(prefix_of(what).map(|prefix| format!(" --prefix {}", for_shell(prefix))));
    }
    Some(flags)
}

/// The prefix whose keys a deleted range is, if the record shows its bounds without escapes.
fn prefix_of(description: &str) -> Option<&str> {
    let bounds = description.strip_prefix("delete the range from '")?;
    let (start, end) = bounds.strip_suffix('\'')?.split_once("' to '")?;
    let (last, stem) = start.as_bytes().split_last()?;
    let is_plain = start
        .bytes()
        .all(|own| own.is_ascii_graphic() && own != b'\\');
    (is_plain && end.as_bytes() == [stem, &[last + 1]].concat()).then_some(start)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn row(command: &str, shard: Option<u32>, until: Option<&str>) -> Row {
        let entry = json!({
            "number": 0, "time_ms": 0, "node": 1, "user": "app", "source": "",
            "command": command, "revision_before": 700,
        });
        let entry = serde_json::from_value(entry).unwrap();
        let until = until.map(str::to_owned);
        Row {
            entry,
            shard,
            until,
        }
    }

    #[test]
    fn a_command_selects_no_more_than_its_deletion() {
        for (command, selection) in [
            ("flushall in database 3", "--database 0-15"),
            ("flushdb in database 3", "--database 3"),
            ("del of 1000 keys in database 0", "--database 0"),
            (
                "delete the range from 'a:' to 'a;' in database 20",
                "--database 20 --prefix a:",
            ),
            (
                "delete the range from 'a' to 'c' in database 0",
                "--database 0",
            ),
        ] {
            let expected = format!("--until revision:700 {selection}");
            assert_eq!(flags(&row(command, None, None)), Some(expected));
        }
        assert_eq!(flags(&row("swapdb", None, None)), None);
    }

    #[test]
    fn a_flush_of_all_shards_has_one_command() {
        let rows = [
            row("del of 1000 keys in database 0", Some(1), None),
            row("flushdb in database 0, id 7", Some(0), Some("0:700,1:800")),
            row("flushdb in database 0, id 7", Some(1), Some("0:700,1:800")),
        ];
        let text = commands(&rows, "b");
        let lines = text.lines().map(str::trim);
        let lines: Vec<_> = lines.filter(|own| own.starts_with("kelp undo")).collect();
        let expected = [
            "kelp undo b --until 0:700,1:800 --database 0",
            "kelp undo b --shard 1 --until revision:700 --database 0",
        ];
        assert_eq!(lines, expected);
    }
}
