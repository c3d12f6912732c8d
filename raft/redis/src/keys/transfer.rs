//! RENAME, RENAMENX, COPY and MOVE: the commands that take a value to another key or database.

use bytes::Bytes;

use crate::arguments::{self, integer, keyword, next};
use crate::collection::copy::Image;
use crate::stored::Stored;
use crate::{Class, Context, Ending, Error, KeyName, Reply, Result};

/// One of these commands, with valid arguments. The source is in the current database.
pub(super) struct Transfer<'a> {
    verb: Verb,
    pub(super) source: &'a Bytes,
    pub(super) destination: &'a Bytes,
    /// The database of the destination.
    pub(super) database: u8,
    replaces: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verb {
    Rename,
    RenameIfAbsent,
    Copy,
    Move,
}

impl Verb {
    fn renames(self) -> bool {
        matches!(self, Self::Rename | Self::RenameIfAbsent)
    }
}

pub(super) fn transfer(
    context: &mut Context<'_>,
    arguments: &[Bytes],
    verb: Verb,
) -> Result<Reply> {
    Transfer::parse(context.database, arguments, verb)?.run(context)
}

impl<'a> Transfer<'a> {
    /// The arity was checked, so only COPY has options.
    pub(super) fn parse(current: u8, arguments: &'a [Bytes], verb: Verb) -> Result<Self> {
        let (source, target) = (&arguments[1], &arguments[2]);
        let (destination, mut database) = match verb {
            Verb::Move => (source, database_of(target)?),
            _ => (target, current),
        };
        let mut replaces = verb == Verb::Rename;
        let mut rest = arguments[3..].iter();
        while let Some(word) = rest.next() {
            match &keyword(word)[..] {
                b"replace" => replaces = true,
                b"db" => database = database_of(next(&mut rest)?)?,
                _ => return Err(Error::syntax()),
            }
        }
        if !verb.renames() && (database, destination) == (current, source) {
            return Err(Error::of("ERR source and destination objects are the same"));
        }
        Ok(Self {
            verb,
            source,
            destination,
            database,
            replaces,
        })
    }

    /// Executes it within one request.
    pub(super) fn run(&self, context: &mut Context<'_>) -> Result<Reply> {
        let value = match context.lookup_stored(self.source)? {
            None if self.verb.renames() => return Err(Error::no_such_key()),
            Some(value) if self.has_effect(context)? => value,
            _ => return Ok(self.reply(false)),
        };
        let image = Image::read(context, self.source, value.clone())?;
        self.finish(context, &value, |context| {
            image.write(context, self.destination)
        })
    }

    /// Whether it writes the destination, given that the source exists.
    pub(super) fn has_effect(&self, context: &mut Context<'_>) -> Result<bool> {
        if self.verb.renames() && self.source == self.destination {
            return Ok(false);
        }
        context.check_key_length(self.destination)?;
        context.in_database(self.database, |context| {
            Ok(self.replaces || context.lookup_stored(self.destination)?.is_none())
        })
    }

    /// Clears the destination, calls `write` in its database, and removes a source that moves.
    pub(super) fn finish(
        &self,
        context: &mut Context<'_>,
        source: &Stored,
        write: impl FnOnce(&mut Context<'_>) -> Result<()>,
    ) -> Result<Reply> {
        context.in_database(self.database, |context| {
            if let Some(old) = context.lookup_stored(self.destination)? {
                context.discard_rows(self.destination, &old)?;
            }
            if self.replaces {
                context.note_deleted(self.destination);
            }
            write(context)
        })?;
        let (removal, arrival) = match self.verb {
            Verb::Rename | Verb::RenameIfAbsent => (Some("rename_from"), "rename_to"),
            Verb::Move => (Some("move_from"), "move_to"),
            Verb::Copy => (None, "copy_to"),
        };
        if let Some(event) = removal {
            let to = KeyName {
                database: self.database,
                key: self.destination.clone(),
            };
            context.note_ending(Ending::Moved(context.name_of(self.source), to));
            context.discard_rows(self.source, source)?;
            context.remove_record(self.source)?;
            context.notify(Class::Generic, event, self.source);
        }
        context.in_database(self.database, |context| {
            context.notify(Class::Generic, arrival, self.destination);
        });
        Ok(self.reply(true))
    }

    pub(super) fn reply(&self, had_effect: bool) -> Reply {
        if self.verb == Verb::Rename {
            Reply::ok()
        } else {
            Reply::count(had_effect)
        }
    }
}

fn database_of(argument: &[u8]) -> Result<u8> {
    if i32::try_from(integer(argument)?).is_err() {
        return Err(Error::of(
            "ERR value is out of range, value must between -2147483648 and 2147483647",
        ));
    }
    arguments::database(argument)
}
