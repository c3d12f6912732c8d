//! The comparison at the end of an import: every key is read back from Kelp.

use bytes::Bytes;
use kelp_command::words::counted;
use kelp_redis::DATABASE_COUNT;

use super::Result;
use super::fingerprint::Fingerprint;
use super::importer::{Importer, KeyState};
use super::live::scan_keys;
use super::readback::{KEYS_PER_ROUND, fingerprints};
use super::server::Server;

/// How far the clocks of this host, the source and the cluster may differ.
const CLOCK_SKEW_MILLIS: u64 = 1_000;

/// Applies the writes that the source has executed so far.
pub(super) type CatchUp<'a> = &'a mut dyn FnMut(&mut Importer<'_>) -> Result<()>;

/// Counts of keys.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Comparison {
    pub(super) equal: u64,
    pub(super) different: u64,
    pub(super) expired: u64,
    /// Commands changed them after the state that they could be compared with.
    pub(super) changed: u64,
}

impl Comparison {
    /// Compares with the values that were read from files, and forgets the imported keys.
    pub(super) fn with_snapshot(importer: &mut Importer<'_>) -> Result<Self> {
        importer.begin("comparing", None);
        let mut counts = Self::default();
        for database in 0..DATABASE_COUNT {
            let states = std::mem::take(&mut importer.database(database).keys);
            let changed = states.values().filter(|state| **state == KeyState::Changed);
            counts.changed += changed.count() as u64;
            let mut copied = states
                .into_iter()
                .filter_map(|(key, state)| match state {
                    KeyState::Copied(fingerprint) => Some((key, fingerprint)),
                    _ => None,
                })
                .peekable();
            while copied.peek().is_some() {
                let (keys, expected): (Vec<_>, Vec<_>) =
                    copied.by_ref().take(KEYS_PER_ROUND).unzip();
                counts.compare(importer, database, &keys, &expected, &mut |_| Ok(()))?;
            }
        }
        let cause = "written by commands, for which the file has no value to compare";
        counts.summarize(importer, cause);
        Ok(counts)
    }

    /// Compares with a running server: first the imported keys, then any others that it has.
    pub(super) fn with_server(
        importer: &mut Importer<'_>,
        source: &mut dyn Server,
        catch_up: CatchUp<'_>,
    ) -> Result<Self> {
        importer.begin("comparing", None);
        let mut counts = Self::default();
        let mut compare =
            |importer: &mut Importer<'_>, source: &mut dyn Server, database, keys: &[Bytes]| {
                let expected =
                    fingerprints(source, database, keys, None, (importer.unix_millis)())?;
                counts.compare(importer, database, keys, &expected, catch_up)
            };
        for database in 0..DATABASE_COUNT {
            for keys in importer.keys(database).chunks(KEYS_PER_ROUND) {
                compare(importer, source, database, keys)?;
            }
        }
        scan_keys(importer, source, compare)?;
        counts.summarize(importer, "changed on the source during the comparison");
        Ok(counts)
    }

    fn compare(
        &mut self,
        importer: &mut Importer<'_>,
        database: u8,
        keys: &[Bytes],
        expected: &[Fingerprint],
        catch_up: CatchUp<'_>,
    ) -> Result<()> {
        let now = (importer.unix_millis)();
        let found = fingerprints(importer.cluster, database, keys, importer.hold, now)?;
        let soon = (importer.unix_millis)() + CLOCK_SKEW_MILLIS;
        let differences = &mut importer.database(database).differences;
        for ((key, expected), found) in keys.iter().zip(expected).zip(found) {
            match expected.difference(&found) {
                None => self.equal += u64::from(found.kind.is_some()),
                Some(_) if expected.expires_by(soon) => self.expired += 1,
                Some(_) if found.expires_by(soon) && found.count > expected.count => {
                    self.expired += 1;
                }
                Some(cause) => _ = differences.insert(key.clone(), cause),
            }
        }
        self.changed += differences.len() as u64;
        // The source was read at a later point of its history. The commands between the two points
        // remove their keys from the differences.
        catch_up(importer)?;
        for (key, cause) in std::mem::take(&mut importer.database(database).differences) {
            self.changed -= 1;
            self.different += 1;
            importer.report_key(database, &key, cause);
        }
        importer.show_progress(self.equal + self.different);
        Ok(())
    }

    fn summarize(&self, importer: &Importer<'_>, changed: &str) {
        importer.notify(format!(
            "compared {}: {}",
            counted(self.equal + self.different, "key"),
            counted(self.different, "difference")
        ));
        for (count, cause) in [
            (self.expired, "with a TTL that has run out"),
            (self.changed, changed),
        ] {
            if count > 0 {
                importer.notify(format!("not compared: {} {cause}", counted(count, "key")));
            }
        }
    }
}
