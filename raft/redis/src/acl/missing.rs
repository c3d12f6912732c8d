//! The right that a request lacks, of any kind, and the texts of its refusal.

use bytes::Bytes;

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

    /// The reason and the object of an entry of ACL LOG.
    pub fn log_fields(&self) -> (&'static str, String) {
        match self {
            Self::Basic(Denial::Command(name)) => ("command", (*name).to_owned()),
            Self::Basic(Denial::Key(key)) => ("key", shown(key).into_owned()),
            Self::Basic(Denial::Range(_)) => ("key", "*".to_owned()),
            Self::Channel(channel) => ("channel", shown(channel).into_owned()),
            Self::Database(database) => ("database", database.to_string()),
        }
    }

    /// How far a command got in the check of a selector.
    pub(super) fn rank(&self) -> u8 {
        match self {
            Self::Basic(Denial::Command(_)) => 0,
            Self::Basic(Denial::Key(_) | Denial::Range(_)) => 1,
            Self::Channel(_) | Self::Database(_) => 2,
        }
    }

    /// The closest [`Denial`]: a channel counts as a key, and a database as a range of keys.
    pub(crate) fn to_denial(&self) -> Denial {
        match self {
            Self::Basic(denial) => denial.clone(),
            Self::Channel(channel) => Denial::Key(channel.clone()),
            Self::Database(_) => Denial::ALL_KEYS,
        }
    }
}

impl From<Denial> for MissingRight {
    fn from(denial: Denial) -> Self {
        Self::Basic(denial)
    }
}

/// The command or the keys that a user lacks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Denial {
    /// The command or action of this name.
    Command(&'static str),
    /// Access to this key.
    Key(Bytes),
    /// Access to a range of keys, which all have this prefix.
    Range(Bytes),
}

impl Denial {
    /// Access to all keys.
    pub const ALL_KEYS: Self = Self::Range(Bytes::new());

    /// Access to the keys from `start` up to `end`, which is excluded.
    pub(super) fn of_range(start: &[u8], end: Option<&[u8]>) -> Self {
        let end = end.unwrap_or_default();
        let common = std::iter::zip(start, end)
            .take_while(|(a, b)| a == b)
            .count();
        let ends_behind_prefix = matches!(
            (&start[common..], &end[common..]),
            ([first, ..], [after]) if first.checked_add(1) == Some(*after)
        );
        let prefix = &start[..common + usize::from(ends_behind_prefix)];
        Self::Range(Bytes::copy_from_slice(prefix))
    }

    /// The text of Redis 7.2, without its code. It names no key.
    pub fn text(&self, user: &str) -> String {
        match self {
            Self::Command(name) => {
                format!("User {user} has no permissions to run the '{name}' command")
            }
            Self::Key(_) => "No permissions to access a key".to_owned(),
            Self::Range(_) => {
                "No permissions to access all keys that the request covers".to_owned()
            }
        }
    }

    /// Like `text`, with the start of the key.
    pub fn detailed_text(&self, user: &str) -> String {
        match self {
            Self::Key(key) => format!(
                "User {user} has no permissions to access the '{}' key",
                shown(key)
            ),
            _ => self.text(user),
        }
    }
}

/// A command that a script has called without the right, for ACL LOG.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScriptRefusal {
    /// The user of the script.
    pub user: String,
    /// The first of [`MissingRight::log_fields`].
    pub reason: &'static str,
    /// The second.
    pub object: String,
}

/// A missing right, with advice.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// The user that lacks it.
    pub user: String,
    /// The first right that the check has missed.
    pub missing: MissingRight,
    /// The rules with which ACL SETUSER would allow the request; none if they were not found.
    pub rules: Vec<String>,
}

impl Refusal {
    /// [`MissingRight::text`] with the advice.
    pub fn text(&self) -> String {
        self.with_advice(self.missing.text(&self.user))
    }

    /// [`MissingRight::detailed_text`] with the advice.
    pub fn detailed_text(&self) -> String {
        self.with_advice(self.missing.detailed_text(&self.user))
    }

    /// The error reply.
    pub fn error(&self) -> Error {
        Error::new(format!("NOPERM {}", self.text()))
    }

    fn with_advice(&self, text: String) -> String {
        match &self.rules[..] {
            [] => text,
            [rule] => format!("{text}; it needs the rule {rule}"),
            rules => format!("{text}; it needs the rules {}", rules.join(" ")),
        }
    }
}
