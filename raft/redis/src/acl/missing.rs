//! The right that a request lacks, of any kind, and the texts of its refusal.

use bytes::Bytes;

use super::Denial;
use crate::Error;
use crate::arguments::shown;

/// The right that a user lacks. Unlike [`Denial`], it can gain variants.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum MissingRight {
    /// A command, or access to keys.
    Basic(Denial),
    /// Access to this channel or channel pattern.
    Channel(Bytes),
    /// Access to this database.
    Database(u8),
}

impl MissingRight {
    /// The text of Redis or Valkey, without its code. It names no key or channel.
    pub fn text(&self, user: &str) -> String {
        match self {
            Self::Basic(denial) => denial.text(user),
            Self::Channel(_) => "No permissions to access a channel".to_owned(),
            Self::Database(_) => "No permissions to access database".to_owned(),
        }
    }

    /// Like `text`, with the key, channel or database.
    pub fn detailed_text(&self, user: &str) -> String {
        let object = match self {
            Self::Basic(denial) => return denial.detailed_text(user),
            Self::Channel(channel) => format!("the '{}' channel", shown(channel)),
            Self::Database(database) => format!("database {database}"),
        };
        format!("User {user} has no permissions to access {object}")
    }

    /// The error reply.
    pub fn error(&self, user: &str) -> Error {
        Error::new(format!("NOPERM {}", self.text(user)))
    }

    /// The reason and the object of an entry of ACL LOG.
    pub fn log_fields(&self) -> (&'static str, String) {
        match self {
            Self::Basic(Denial::Command(name)) => ("command", (*name).to_owned()),
            Self::Basic(Denial::Key(key)) => ("key", shown(key).into_owned()),
            Self::Basic(Denial::Range) => ("key", "*".to_owned()),
            Self::Channel(channel) => ("channel", shown(channel).into_owned()),
            Self::Database(database) => ("database", database.to_string()),
        }
    }

    /// The closest [`Denial`]: a channel counts as a key, and a database as a range of keys.
    pub(crate) fn to_denial(&self) -> Denial {
        match self {
            Self::Basic(denial) => denial.clone(),
            Self::Channel(channel) => Denial::Key(channel.clone()),
            Self::Database(_) => Denial::Range,
        }
    }
}

impl From<Denial> for MissingRight {
    fn from(denial: Denial) -> Self {
        Self::Basic(denial)
    }
}
