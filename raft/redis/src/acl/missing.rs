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

    /// The error reply.
    pub fn error(&self, user: &str) -> Error {
        Error::new(format!("NOPERM {}", self.text(user)))
    }

    /// The rule that grants the command, if that is what the user lacks.
    pub fn command_rule(&self) -> Option<String> {
        match self {
            Self::Basic(Denial::Command(name)) => Some(format!("+{name}")),
            _ => None,
        }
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

    /// How far a command got in the check of a selector.
    pub(super) fn rank(&self) -> u8 {
        match self {
            Self::Basic(Denial::Command(_)) => 0,
            Self::Basic(Denial::Key(_) | Denial::Range) => 1,
            Self::Channel(_) | Self::Database(_) => 2,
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

/// The command or the keys that a user lacks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Denial {
    /// The command or action of this name.
    Command(&'static str),
    /// Access to this key.
    Key(Bytes),
    /// Access to a range, or to all keys.
    Range,
}

impl Denial {
    /// The text of Redis 7.2, without its code. It names no key.
    pub fn text(&self, user: &str) -> String {
        match self {
            Self::Command(name) => {
                format!("User {user} has no permissions to run the '{name}' command")
            }
            Self::Key(_) => "No permissions to access a key".to_owned(),
            Self::Range => "No permissions to access all keys that the request covers".to_owned(),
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

/// Ends the text of a refusal with the rules that would allow the command, if there are any.
pub fn with_advice(text: String, rules: &[String]) -> String {
    match rules {
        [] => text,
        [rule] => format!("{text}; it needs the rule {rule}"),
        _ => format!("{text}; it needs the rules {}", rules.join(" ")),
    }
}
