//! The state of an import: the batch of pending commands, the imported keys, and the problems.
//!
//! The keys are kept in memory. They are what the comparison reads, and all that a FLUSHDB of the
//! source may delete: other keys of the cluster stay.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::io::BufRead;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use kelp_command::progress::{Measure, Progress};
use kelp_command::words::counted;
use kelp_command::{Exit, Failure};
use kelp_redis::arguments::shown;
use kelp_redis::{DATABASE_COUNT, Kind, Reply, table};
use kelp_wire::KEY_BYTES_MAX;

use super::Result;
use super::expiry::Hold;
use super::fingerprint::Fingerprint;
use super::resp::Counted;
use super::server::{BATCH_BYTES, Command, LOST, Server, command, unexpected, weight};
use crate::import::RaiseRevisions;

/// The usual replies of this many commands fit the 64 KiB that the cluster keeps for a retry.
const BATCH_COUNT_MAX: usize = 2_048;
/// More problems are only counted, so that one cause does not fill the terminal.
const PROBLEMS_SHOWN_MAX: usize = 100;
/// The start of a key that a message shows.
const KEY_BYTES_SHOWN_MAX: usize = 200;
/// The progress of a check is shown after this many keys or commands.
const CHECKED_COUNT_STEP: u64 = 4_096;

/// Eviction is a setting of the cluster, and a key's mark is no part of its data.
pub(super) const NO_PROTECTION: &str = "the source protects keys from eviction; Kelp has no such mark, so keep its maxmemory-policy at noeviction";

pub(super) struct Importer<'a> {
    pub(super) cluster: &'a mut dyn Server,
    pub(super) unix_millis: fn() -> u64,
    pub(super) databases: Vec<Database>,
    /// The one database to import, if the address names one.
    pub(super) only_database: Option<u8>,
    pub(super) hold: Option<Hold>,
    /// `None` for a cluster without revisions, as in tests.
    pub(super) raise_revisions: Option<RaiseRevisions>,
    pub(super) key_count: u64,
    pub(super) command_count: u64,
    /// Whether a write was queued.
    pub(super) has_written: bool,
    /// Bytes of the current input that were read.
    pub(super) position: Rc<Cell<u64>>,
    /// The first problems.
    pub(super) problems: Vec<String>,
    problem_count: u64,
    /// Commands that were executed and whose replies were lost.
    unchecked_count: u64,
    /// Messages that are printed only once.
    printed: BTreeSet<String>,
    progress: Progress,
    print: fn(&dyn Display),
    started_at: u64,
    batch: Vec<Command>,
    batch_bytes: usize,
    batch_database: u8,
}

#[derive(Default)]
pub(super) struct Database {
    /// Whether it had keys before the import.
    pub(super) had_keys: bool,
    pub(super) keys: BTreeMap<Bytes, KeyState>,
    /// Keys that differ, with the cause, unless the replication stream shows that they changed.
    pub(super) differences: BTreeMap<Bytes, &'static str>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KeyState {
    /// It was written with this content.
    Copied(Fingerprint),
    /// A replayed command named it.
    Changed,
    /// Kelp cannot hold it. This was reported.
    Skipped,
}

impl<'a> Importer<'a> {
    pub(super) fn new(
        cluster: &'a mut dyn Server,
        unix_millis: fn() -> u64,
        print: fn(&dyn Display),
    ) -> Result<Self> {
        let mut databases = Vec::new();
        for database in 0..DATABASE_COUNT {
            let had_keys = match cluster.call(database, command!["RANDOMKEY"])? {
                Reply::Null => false,
                Reply::Bulk(_) => true,
                other => return Err(unexpected("RANDOMKEY", &other)),
            };
            databases.push(Database {
                had_keys,
                ..Database::default()
            });
        }
        if databases.iter().any(|database| database.had_keys) {
            print(
                &"the cluster is not empty: keys that the source names are replaced, others stay",
            );
        }
        Ok(Self {
            cluster,
            unix_millis,
            databases,
            only_database: None,
            hold: None,
            raise_revisions: None,
            key_count: 0,
            command_count: 0,
            has_written: false,
            position: Rc::default(),
            problems: Vec::new(),
            problem_count: 0,
            unchecked_count: 0,
            printed: BTreeSet::new(),
            progress: Progress::hidden(),
            print,
            started_at: unix_millis(),
            batch: Vec::new(),
            batch_bytes: 0,
            batch_database: 0,
        })
    }

    pub(super) fn database(&mut self, database: u8) -> &mut Database {
        &mut self.databases[usize::from(database)]
    }

    /// The database of this number, if it is imported.
    pub(super) fn select(&mut self, number: u64) -> Option<u8> {
        if let Some(only) = self.only_database {
            return (number == u64::from(only)).then_some(only);
        }
        let database = u8::try_from(number)
            .ok()
            .filter(|number| *number < DATABASE_COUNT);
        if database.is_none() {
            self.report_once(format!(
                "database {number} is skipped: Kelp has {DATABASE_COUNT} databases"
            ));
        }
        database
    }

    /// The imported keys of a database.
    pub(super) fn keys(&mut self, database: u8) -> Vec<Bytes> {
        let keys = self.database(database).keys.iter();
        keys.filter(|(_, state)| **state != KeyState::Skipped)
            .map(|(key, _)| key.clone())
            .collect()
    }

    /// Records that the source writes a key, and deletes what the cluster had there before the
    /// import. Returns false if the key is skipped.
    pub(super) fn claim(&mut self, database: u8, key: &Bytes) -> Result<bool> {
        let state = self.database(database);
        state.differences.remove(key);
        if state.keys.get(key) == Some(&KeyState::Skipped) {
            return Ok(false);
        }
        if !is_valid(key) {
            return self.skip_invalid(database, key);
        }
        if state.keys.insert(key.clone(), KeyState::Changed).is_none() && state.had_keys {
            self.write(database, command!["DEL", key.clone()])?;
        }
        Ok(true)
    }

    /// Prepares a key for a new value. Returns false if the key is skipped.
    ///
    /// A string needs nothing, because SET replaces any value. The caller records it afterwards.
    pub(super) fn replace(&mut self, database: u8, key: &Bytes, kind: Kind) -> Result<bool> {
        if !is_valid(key) {
            return self.skip_invalid(database, key);
        }
        let state = self.database(database);
        state.differences.remove(key);
        if kind != Kind::String
            && (state.keys.insert(key.clone(), KeyState::Changed).is_some() || state.had_keys)
        {
            self.write(database, command!["DEL", key.clone()])?;
        }
        Ok(true)
    }

    fn skip_invalid(&mut self, database: u8, key: &Bytes) -> Result<bool> {
        let cause = format!("a key has 1 to {KEY_BYTES_MAX} bytes");
        self.skip(database, key, &cause).map(|()| false)
    }

    /// Deletes a key and forgets it.
    pub(super) fn delete(&mut self, database: u8, key: &Bytes) -> Result<()> {
        let state = self.database(database);
        state.differences.remove(key);
        if (state.keys.remove(key).is_some() || state.had_keys) && is_valid(key) {
            self.write(database, command!["DEL", key.clone()])?;
        }
        Ok(())
    }

    /// Reports a key that Kelp cannot hold, and deletes the part that was written.
    pub(super) fn skip(&mut self, database: u8, key: &Bytes, cause: &str) -> Result<()> {
        self.report_key(database, key, format!("skipped: {cause}"));
        self.delete(database, key)?;
        self.database(database)
            .keys
            .insert(key.clone(), KeyState::Skipped);
        Ok(())
    }

    /// Queues a command. Commands are executed in order, and an error reply is a problem.
    pub(super) fn write(&mut self, database: u8, command: Command) -> Result<()> {
        let bytes = weight(&command);
        let is_full = self.batch.len() == BATCH_COUNT_MAX || self.batch_bytes + bytes > BATCH_BYTES;
        if is_full || database != self.batch_database {
            self.flush()?;
        }
        (self.batch_database, self.has_written) = (database, true);
        self.batch_bytes += bytes;
        self.batch.push(command);
        Ok(())
    }

    /// Executes the queued commands.
    pub(super) fn flush(&mut self) -> Result<()> {
        let (database, batch) = (self.batch_database, std::mem::take(&mut self.batch));
        self.batch_bytes = 0;
        for (command, reply) in batch.iter().zip(self.cluster.run(database, &batch)?) {
            self.unchecked_count += u64::from(reply == LOST);
            if matches!(reply, Reply::Error(_)) {
                let problem = unexpected(&shown(&command[0]), &reply);
                let keys = table::resolve(command).map(|spec| spec.keys_of(command));
                match keys.as_deref() {
                    Ok([key, ..]) => self.report_key(database, key, problem),
                    _ => self.report(problem.message),
                }
            }
        }
        self.show_progress(self.key_count + self.command_count);
        Ok(())
    }

    /// An input whose bytes advance the position.
    pub(super) fn counting<'i>(&self, input: &'i mut dyn BufRead) -> Counted<'i> {
        let position = Rc::clone(&self.position);
        Counted { input, position }
    }

    /// Announces a step that reads `bytes` of input.
    pub(super) fn begin(&mut self, step: impl Display, bytes: Option<u64>) {
        self.progress.finish();
        self.notify(step);
        self.progress = Progress::start("read", Measure::Bytes(bytes));
    }

    pub(super) fn show_progress(&self, count: u64) {
        let note = || counted(count, "record");
        self.progress.show(self.position.get(), note);
    }

    /// Like `show_progress`, for a caller that reports each record.
    pub(super) fn show_checked(&self, count: u64) {
        if count.is_multiple_of(CHECKED_COUNT_STEP) {
            self.show_progress(count);
        }
    }

    pub(super) fn notify_once(&mut self, line: &str) {
        if self.printed.insert(line.to_owned()) {
            self.notify(line);
        }
    }

    pub(super) fn report_once(&mut self, problem: String) {
        if self.printed.insert(problem.clone()) {
            self.report(problem);
        }
    }

    pub(super) fn notify(&self, line: impl Display) {
        (self.print)(&line);
    }

    /// Reports something that makes the copy differ from its source.
    pub(super) fn report(&mut self, problem: String) {
        self.problem_count += 1;
        if self.problems.len() < PROBLEMS_SHOWN_MAX {
            self.notify(&problem);
            self.problems.push(problem);
        }
    }

    pub(super) fn report_key(&mut self, database: u8, key: &[u8], problem: impl Display) {
        self.report(format!("{}: {problem}", named(database, key)));
    }

    /// Prints the summary. After a failure it still tries to give the written keys their true TTLs.
    pub(super) fn conclude(&mut self, result: Result<()>) -> Result<Exit> {
        let released = self.release_expiry();
        self.progress.finish();
        let hint = match released {
            Ok(()) if !self.has_written => "no key was changed",
            Ok(()) => "keys were written, and the copy is incomplete",
            Err(_) => "keys were written, the copy is incomplete and its TTLs may be too long",
        };
        result.and(released).map_err(|failure| failure.hint(hint))?;
        if self.unchecked_count > 0 {
            self.notify(format!(
                "not checked for errors: {} that the cluster executed, because the replies were too large",
                counted(self.unchecked_count, "command")
            ));
        }
        let elapsed = Duration::from_millis((self.unix_millis)().saturating_sub(self.started_at));
        self.notify(format!(
            "imported {} and {} in {:.1} s",
            counted(self.key_count, "key"),
            counted(self.command_count, "command"),
            elapsed.as_secs_f64()
        ));
        match self.problem_count {
            0 => Ok(Exit::Done),
            count => Err(Failure::negative(format!(
                "the copy differs from its source: {}, {} listed above",
                counted(count, "problem"),
                self.problems.len()
            ))),
        }
    }
}

/// A key, as a message shows it.
pub(super) fn named(database: u8, key: &[u8]) -> String {
    let (start, rest) = key.split_at(key.len().min(KEY_BYTES_SHOWN_MAX));
    let dots = if rest.is_empty() { "" } else { "..." };
    format!(
        "database {database}, key \"{}{dots}\"",
        start.escape_ascii()
    )
}

fn is_valid(key: &[u8]) -> bool {
    (1..=KEY_BYTES_MAX).contains(&key.len())
}
