//! Kelp's own commands: revisions, ranges, changes and exactly-once writes (docs/reference/kelp-commands.md).
//!
//! A revision is sent as a string, because it can exceed what JavaScript and Lua keep of a number.

pub mod changes;
pub mod once;
pub mod range;
#[cfg(test)]
mod tests;

use bytes::Bytes;

use crate::route::{DirectCommand, NodeCommand};
use crate::table::commands;
use crate::{Context, Error, Kind, Reply, Result, Rules};

commands! {
    Generic:
    "kelp.changes" -2 [ReadOnly NoScript Blocking; OutsideTransactions] NoKey, Node(NodeCommand::Changes), "7.2.0"
        "Returns the changes of keys with a prefix after a revision." { covered_range: changes::covered_range };
    "kelp.forget" 1 [Write Internal] NoKey, Log => once::forget, "7.2.0" "Deletes the old replies of KELP.ONCE." { rule: Rules::has_kelp_once };
    "kelp.get" 2 [ReadOnly Fast] OneKey: Read, View => get, "7.2.0"
        "Returns the value, the revision and the type of a key." { rule: Rules::has_revision_commands };
    "kelp.once" -3 [Write NoScript; WrapsCommand] Found(once::keys): Write, Direct(DirectCommand::Once) => once::execute, "7.2.0"
        "Executes a write once, however often it is sent." { rule: Rules::has_kelp_once };
    "kelp.range" -3 [ReadOnly NoScript; OutsideTransactions] NoKey, Node(NodeCommand::Range), "7.2.0"
        "Returns a page of keys in order, with their revisions." { covered_range: range::covered_range };
}

/// The keys from the first up to the second, which is excluded; `None` is the end of all keys.
pub type KeyRange = (Bytes, Option<Bytes>);

/// What a reply says about a key.
#[derive(Clone, Debug)]
pub struct KeyState {
    /// A string that was asked for and fits a reply.
    pub value: Option<Bytes>,
    pub revision: u64,
    /// `None` if the key does not exist.
    pub kind: Option<Kind>,
}

impl KeyState {
    /// An entry of KELP.RANGE or KELP.CHANGES.
    pub fn entry(self, key: Bytes) -> Reply {
        Reply::array(std::iter::once(Reply::Bulk(key)).chain(self.fields()))
    }

    fn fields(self) -> [Reply; 3] {
        [
            Reply::optional(self.value),
            revision_reply(self.revision),
            Reply::bulk(self.kind.map_or("none", Kind::name)),
        ]
    }
}

pub fn revision_reply(revision: u64) -> Reply {
    Reply::bulk(revision.to_string())
}

pub(crate) fn parse_revision(argument: &[u8]) -> Result<u64> {
    let text = str::from_utf8(argument).ok();
    let digits = text.filter(|text| text.bytes().all(|byte| byte.is_ascii_digit()));
    let revision = digits.and_then(|digits| digits.parse().ok());
    revision.ok_or(Error::of("ERR a revision is an integer from 0 on"))
}

fn get(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let found = context.lookup(&arguments[1])?;
    let state = KeyState {
        revision: found.as_ref().map_or(0, |value| value.revision),
        kind: found.as_ref().map(|value| value.kind),
        value: found
            .filter(|value| value.kind == Kind::String)
            .map(|value| value.body),
    };
    Ok(Reply::array(state.fields()))
}
