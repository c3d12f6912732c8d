//! Makes the command that undoes each of the last deletions in the audit records.

use std::fmt::Write as _;
use std::path::Path;

use kelp_backup::Point;
use kelp_command::Failure;
use kelp_command::words::for_shell;
use kelp_state::GroupId;

use crate::access::audit::{self, Row, utc};
use crate::base::connection::Target;
use crate::base::output::printable;
use crate::cluster::shard::routing::ShardChoice;
use crate::transfer::backup::place::Place;

/// They fit a screen, and `kelp audit` has all.
const SHOWN_MAX: usize = 5;

/// The backups of each shard, oldest first, in a target without a log archive.
struct States(Vec<(GroupId, Vec<Point>)>);

/// The commands that an undo without `--until` proposes. `path` is that of `place`.
pub(super) fn advice(target: &Target, place: &Place, path: &Path) -> Result<String, Failure> {
    let (states, backup) = (States::read(place)?, for_shell(path.display()));
    let mut text = match audit::rows(target, ShardChoice::default(), 0, None) {
        Ok(rows) => commands(&rows, &backup, states.as_ref()),
        Err(failure) => format!("the audit records cannot be read: {failure}"),
    };
    if let Some(flags) = states.and_then(|states| states.flags(u64::MAX, None)) {
        _ = write!(
            text,
            "\nthe backups have no log archive, so the writes after a backup do not come back; \
             this copies all absent keys of the newest:\n    kelp undo {backup} {flags}"
        );
    }
    Ok(text)
}

impl States {
    /// `None` if the target has a log archive.
    fn read(place: &Place) -> Result<Option<Self>, Failure> {
        let mut all = Vec::new();
        for shard in place.shards()? {
            let Some(own) = place.of_shard(shard).separate_states()? else {
                return Ok(None);
            };
            all.push((shard, own));
        }
        Ok(Some(Self(all)))
    }

    /// The flags for the last backup up to a time, if there is one. They select `shard` unless that
    /// was split off later.
    fn flags(&self, time_ms: u64, shard: Option<u32>) -> Option<String> {
        let last = self.0.iter().filter_map(|(number, states)| {
            let state = states.iter().rfind(|state| state.time_ms <= time_ms)?;
            Some((number.get(), state.revision))
        });
        let last = Vec::from_iter(last);
        let own = last.iter().find(|(number, _)| Some(*number) == shard);
        Some(match (own, last.as_slice()) {
            (_, []) => return None,
            (Some((shard, revision)), _) => format!("--shard {shard} --until revision:{revision}"),
            (None, [(_, revision)]) => format!("--until revision:{revision}"),
            (None, all) => {
                let pairs = all
                    .iter()
                    .map(|(shard, revision)| format!("{shard}:{revision}"));
                format!("--until {}", Vec::from_iter(pairs).join(","))
            }
        })
    }
}

fn commands(rows: &[Row], backup: &str, states: Option<&States>) -> String {
    let (mut text, mut shown) = (String::new(), Vec::<&Row>::new());
    for row in rows.iter().rev() {
        if shown.len() == SHOWN_MAX {
            break;
        }
        let (entry, id) = (&row.entry, row.entry.flush_id());
        // A flush has a record in each shard.
        let is_shown = id.is_some() && shown.iter().any(|own| own.entry.flush_id() == id);
        let Some(selection) = selection(row).filter(|_| !is_shown) else {
            continue;
        };
        let what = entry.command.split(", id ").next().unwrap_or_default();
        let what = printable(&format!("{}: {what}", entry.user));
        let time = utc(entry.time_ms);
        let command = match state_before(row, states) {
            Some(state) => format!("kelp undo {backup} {state}{selection}"),
            None => "no backup is older than this".to_owned(),
        };
        _ = write!(text, "\n  {time} {what}\n    {command}");
        shown.push(row);
    }
    if shown.is_empty() {
        return "the audit records have no flush, no deleted range, and no deletion of 1,000 keys or more"
            .to_owned();
    }
    format!("the last large deletions, the newest first; try their commands with --dry-run:{text}")
}

/// The flags for the last state before a deletion; `None` if all backups are later.
fn state_before(row: &Row, states: Option<&States>) -> Option<String> {
    let revision = row.entry.revision_before?;
    match (states, &row.until, row.shard) {
        (Some(states), Some(_), _) => states.flags(row.entry.time_ms, None),
        (Some(states), None, shard) => states.flags(row.entry.time_ms, shard),
        (None, Some(until), _) => Some(format!("--until {until}")),
        (None, None, Some(shard)) => Some(format!("--shard {shard} --until revision:{revision}")),
        (None, None, None) => Some(format!("--until revision:{revision}")),
    }
}

/// The flags that select as little as the record of a deletion allows; `None` for any other.
fn selection(Row { entry, .. }: &Row) -> Option<String> {
    let (command, mut flags) = (&entry.command, String::new());
    if entry.revision_before.is_none() || command.starts_with("swapdb") {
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
            "number": 0, "time_ms": 700, "node": 1, "user": "app", "source": "",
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
        for (command, flags) in [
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
            let text = commands(&[row(command, None, None)], "b", None);
            let expected = format!("kelp undo b --until revision:700 {flags}");
            assert!(text.ends_with(&expected), "{text}");
        }
        assert_eq!(selection(&row("swapdb", None, None)), None);
    }

    #[test]
    fn without_an_archive_a_command_names_the_last_backup_before_its_deletion() {
        // A revision is also a time here.
        let point = |time_ms: &u64| Point {
            revision: kelp_state::Revision::new(*time_ms),
            time_ms: *time_ms,
        };
        let check = |shards: [&[u64]; 2], shard: Option<u32>, expected: &str| {
            let numbered = (0_u32..).map(GroupId::new).zip(shards);
            let states = numbered.map(|(number, own)| (number, own.iter().map(point).collect()));
            let rows = [row("del of 1000 keys", shard, None)];
            let text = commands(&rows, "b", Some(&States(states.collect())));
            assert!(text.ends_with(expected), "{text}");
        };
        check([&[500, 600, 800], &[]], None, "b --until revision:600");
        check([&[800], &[]], None, "no backup is older than this");
        check([&[500], &[510]], None, "b --until 0:500,1:510");
        check(
            [&[500], &[510]],
            Some(1),
            "b --shard 1 --until revision:510",
        );
        check([&[500], &[800]], Some(1), "b --until revision:500");
    }

    #[test]
    fn a_flush_of_all_shards_has_one_command() {
        let rows = [
            row("del of 1000 keys in database 0", Some(1), None),
            row("flushdb in database 0, id 7", Some(0), Some("0:700,1:800")),
            row("flushdb in database 0, id 7", Some(1), Some("0:700,1:800")),
        ];
        let text = commands(&rows, "b", None);
        let lines = text.lines().map(str::trim);
        let lines: Vec<_> = lines.filter(|own| own.starts_with("kelp undo")).collect();
        let expected = [
            "kelp undo b --until 0:700,1:800 --database 0",
            "kelp undo b --shard 1 --until revision:700 --database 0",
        ];
        assert_eq!(lines, expected);
    }
}
