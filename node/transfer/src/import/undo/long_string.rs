//! A string that is longer than a value may be, which RESTORE cannot take.
//!
//! It is written under a temporary name with a short TTL, and then renamed in one request.

use bytes::Bytes;
use kelp_redis::Reply;
use kelp_redis::cluster::slot_of;
use kelp_redis::rdb::{Element, PartCutter};

use super::sink::Step;
use crate::export::head::Head;
use crate::record::collection::{PartCommands, command};

/// An abandoned draft expires after this. Each part renews it, and may wait for a leader before.
const TTL_MILLIS: &[u8] = b"120000";

/// What a SETRANGE counts beside its key. The replies of a part then fit what a session keeps.
const COMMAND_BYTES: usize = 256;

/// The temporary key. It has the prefix and the slot of the real one, and so its rights and shard.
pub(super) struct Draft(Vec<u8>);

impl Draft {
    /// Two undos at once get different names.
    pub(super) fn new(key: &[u8], now_ms: u64) -> Self {
        let (slot, process) = (slot_of(key), std::process::id());
        let name = |number| [key, format!(":kelp-undo:{process}:{number}").as_bytes()].concat();
        let found = (now_ms..=u64::MAX)
            .map(name)
            .find(|own| slot_of(own) == slot);
        Self(found.expect("one of 16,384 names has the slot"))
    }

    /// Cuts the fields of the export, which are offsets and their bytes.
    pub(super) fn cutter(&self) -> PartCutter {
        PartCutter::with_extra(self.0.len() + COMMAND_BYTES)
    }

    /// The reply of the last command says whether these have created the draft.
    pub(super) fn write(&self, fields: Vec<Element>) -> Vec<Vec<Bytes>> {
        let mut commands = vec![command(&[b"PEXPIRE", &self.0, TTL_MILLIS])];
        for field in fields {
            if let Element::Field(offset, bytes, _) = field {
                commands.push(command(&[b"SETRANGE", &self.0, &offset, &bytes]));
            }
        }
        commands.push(command(&[b"PEXPIRE", &self.0, TTL_MILLIS, b"NX"]));
        commands
    }

    /// The reply of the last command says whether the draft was left, because the key exists.
    pub(super) fn publish(&self, head: &Head, overwrites: bool) -> Vec<Vec<Bytes>> {
        let expiry = match head.expires_ms {
            Some(time) => command(&[b"PEXPIREAT", &self.0, time.to_string().as_bytes()]),
            None => command(&[b"PERSIST", &self.0]),
        };
        let rename: &[u8] = if overwrites { b"RENAME" } else { b"RENAMENX" };
        let rename = command(&[rename, &self.0, &head.key]);
        vec![expiry, rename, command(&[b"DEL", &self.0])]
    }
}

/// What the last reply of a part means.
pub(super) fn step_of(part: &PartCommands, reply: &Reply) -> Step {
    match (part.has_more, *reply == Reply::Integer(1)) {
        (true, true) if part.number > 0 => {
            Step::Failed("its temporary key was deleted or evicted".to_owned())
        }
        (true, _) => Step::Staged(Bytes::new()),
        (false, true) => Step::Exists,
        (false, false) => Step::Done,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_draft_has_the_prefix_and_the_slot_of_its_key() {
        for key in ["a", "{user}:bits", "open{", "{}x"].map(str::as_bytes) {
            let Draft(name) = Draft::new(key, 1_800_000_000_000);
            assert!(name.starts_with(key) && name != key);
            assert_eq!(slot_of(&name), slot_of(key));
        }
    }

    #[test]
    fn a_draft_that_was_deleted_between_two_parts_is_not_continued() {
        let step = |number| {
            let part = PartCommands {
                number,
                has_more: true,
                commands: Vec::new(),
            };
            step_of(&part, &Reply::Integer(1))
        };
        assert!(matches!(
            [step(0), step(1)],
            [Step::Staged(_), Step::Failed(_)]
        ));
    }
}
