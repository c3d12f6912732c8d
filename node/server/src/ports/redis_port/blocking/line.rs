//! Which waiters of a key compete for the same elements.

use bytes::Bytes;
use kelp_redis::Kind;
use kelp_redis::arguments::is;
use kelp_redis::command::Group;

/// The waiters of a line are served in order of arrival.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Line {
    List,
    SortedSet,
    /// XREADGROUP.
    Consumers {
        group: Bytes,
        /// The value of CLAIM.
        idle_min: Option<Bytes>,
    },
    /// XREAD. Each has its own id, and takes nothing from the others.
    Readers,
}

impl Line {
    /// That of a valid command which waits for a `kind`.
    pub(super) fn of(kind: Kind, arguments: &[Bytes]) -> Self {
        match kind {
            Kind::List => Self::List,
            Kind::SortedSet => Self::SortedSet,
            _ => Self::of_stream(&arguments[1..]),
        }
    }

    /// Whether the key has nothing for any of its waiters, if it has nothing for one.
    pub(super) fn competes(&self) -> bool {
        *self != Self::Readers
    }

    /// Whether its pops follow a push or a script of this `group` into the log.
    pub(super) fn follows(&self, group: Group) -> bool {
        match self {
            Self::List => matches!(group, Group::List | Group::Scripting),
            Self::SortedSet => matches!(group, Group::SortedSet | Group::Scripting),
            // Even without an entry, XREADGROUP creates its consumer and resets its idle time.
            Self::Consumers { .. } => group == Group::Stream,
            Self::Readers => false,
        }
    }

    /// Whether its waiters may get an element that one of `other` has left.
    pub(super) fn shares_with(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Consumers { group, .. }, Self::Consumers { group: its, .. }) => group == its,
            _ => self == other,
        }
    }

    /// The lowest line that it [shares with](Self::shares_with). The others follow that one.
    pub(super) fn first_sharing(&self) -> Self {
        match self {
            Self::Consumers { group, .. } => Self::Consumers {
                group: group.clone(),
                idle_min: None,
            },
            other => other.clone(),
        }
    }

    pub(super) fn claims(&self) -> bool {
        matches!(
            self,
            Self::Consumers {
                idle_min: Some(_),
                ..
            }
        )
    }

    fn of_stream(mut options: &[Bytes]) -> Self {
        let (mut group, mut idle_min) = (None, None);
        loop {
            options = match options {
                [name, value, _, rest @ ..] if is(name, "group") => {
                    group = Some(value.clone());
                    rest
                }
                [name, value, rest @ ..] if is(name, "claim") => {
                    idle_min = Some(value.clone());
                    rest
                }
                [name, rest @ ..] if is(name, "noack") => rest,
                [name, _, rest @ ..] if !is(name, "streams") => rest,
                _ => {
                    return group
                        .map_or(Self::Readers, |group| Self::Consumers { group, idle_min });
                }
            };
        }
    }
}
