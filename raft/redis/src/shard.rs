//! The slot rule: in database 0, an atomic request stays within one hash slot (docs/adr/0066).
//!
//! A [`Scope`] collects the keys of one request, and is the only place that decides whether they
//! belong together. `commands` finds the keys of Redis commands, and a [`SlotCheck`] follows a
//! request into its scripts. Once there are shards, [`Served`] decides which requests are this one's.
//!
//! What breaks the rule, and the text that says so, are part of the log format.

mod commands;
mod execution;
mod joined;
mod served;
mod tables;
mod violation;

use kelp_wire::key_after_prefix;

use crate::cluster::tagged_prefix;

pub use commands::{Sent, check_command, check_request, check_transaction, has_only_one_key};
pub use execution::SlotCheck;
pub use joined::{Joined, needs_map};
pub use served::{Coverage, Served, Target};
pub use tables::SharedTable;
pub use violation::{Cause, ShownKey, Violation};

/// The only database that is divided into slots.
pub(crate) const SHARDED_DATABASE: u8 = 0;

/// Where the keys of a request are so far.
#[derive(Clone, Debug, Default)]
pub enum Scope {
    /// It has no key yet.
    #[default]
    Empty,
    /// In the slot of its first key.
    Slot(ShownKey),
    /// In the other databases, which stay together. This is the first of them.
    OtherDatabases(u8),
}

impl Scope {
    /// Adds a key.
    pub fn add_key(&mut self, database: u8, key: &[u8]) -> Result<(), Cause> {
        match self {
            _ if database != SHARDED_DATABASE => return self.add_database(database),
            Self::Empty => *self = Self::Slot(ShownKey::of(key)),
            Self::Slot(first) if first.shares_slot_with(key) => {}
            Self::Slot(first) => return Err(Cause::Slots(first.clone(), ShownKey::of(key))),
            Self::OtherDatabases(other) => return Err(Cause::Databases(*other)),
        }
        Ok(())
    }

    /// Adds all keys that begin with `prefix`.
    pub fn add_prefix(&mut self, database: u8, prefix: &[u8]) -> Result<(), Cause> {
        self.add_range(database, prefix, key_after_prefix(prefix).as_deref())
    }

    /// Adds the keys from `first` up to `end`, which is excluded. `None` is the end of all keys.
    pub fn add_range(
        &mut self,
        database: u8,
        first: &[u8],
        end: Option<&[u8]>,
    ) -> Result<(), Cause> {
        let end_of_tag = tagged_prefix(first).and_then(key_after_prefix);
        let has_one_slot = end.is_some_and(|end| {
            end.strip_suffix(&[0]) == Some(first) || end_of_tag.is_some_and(|last| *end <= *last)
        });
        if database == SHARDED_DATABASE && !has_one_slot {
            return Err(Cause::Range(ShownKey::of(first)));
        }
        self.add_key(database, first)
    }

    /// Adds all keys of a database.
    fn add_database(&mut self, database: u8) -> Result<(), Cause> {
        match self {
            _ if database == SHARDED_DATABASE => return Err(Cause::AllKeys),
            Self::Empty => *self = Self::OtherDatabases(database),
            Self::Slot(_) => return Err(Cause::Databases(database)),
            Self::OtherDatabases(_) => {}
        }
        Ok(())
    }
}
