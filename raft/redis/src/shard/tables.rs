//! The rows that all shards share. Shard 0 changes them, and the others log copies.

use bytes::Bytes;

use crate::command::{Command, Group};
use crate::layout::{Global, prefix_span};
use crate::table::Flag;
use crate::{Context, MemoryStore, Request, Result, Row, Settings, Span};

/// A shared table. The numbers are part of the log format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SharedTable {
    /// Users and trust decisions.
    Access = 0,
    Settings = 1,
    Functions = 2,
}

impl SharedTable {
    pub const ALL: [Self; 3] = [Self::Access, Self::Settings, Self::Functions];

    /// The most bytes in the keys and values of one, so that its copy is one log command.
    pub const BYTES_MAX: usize = 8 << 20;

    pub const fn name(self) -> &'static str {
        match self {
            Self::Access => "users and certificates",
            Self::Settings => "Redis settings",
            Self::Functions => "functions",
        }
    }

    /// Its keys in the state (`docs/formats/state.md`).
    pub fn span(self) -> Span {
        match self {
            Self::Access => Bytes::from_static(&[8, 0])..Bytes::from_static(&[8, 4]),
            Self::Settings => prefix_span(Global::Settings.key(&[])),
            Self::Functions => prefix_span(Global::Function.key(&[])),
        }
    }

    /// The table that a command may change. No script can call such a command.
    pub fn changed_by(command: &Command) -> Option<Self> {
        if command.group == Group::Scripting && command.has(Flag::Write) {
            Some(Self::Functions)
        } else {
            (command.name == "kelp.configure").then_some(Self::Settings)
        }
    }

    /// The table that one of these commands may change.
    pub fn changed_in(request: &Request) -> Option<Self> {
        request.commands.iter().find_map(|arguments| {
            let command = Command::resolve_any(arguments).ok()?;
            Self::changed_by(command.innermost(arguments).0)
        })
    }

    /// Replaces the table by `rows`, which are within its span.
    pub fn replace(self, context: &mut Context<'_>, rows: Vec<Row>) -> Result<()> {
        if self == Self::Settings {
            let rows = rows.into_iter().collect();
            let mut settings = Settings::load(&MemoryStore { rows })?;
            // Each shard measures its own data.
            settings.is_full = false;
            return crate::eviction::configure(context, settings).map(drop);
        }
        context.delete_span(self.span(), 0)?;
        rows.into_iter()
            .try_for_each(|(key, value)| context.put(key, value))
    }
}
