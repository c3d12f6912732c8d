//! The scripts that a connection has sent by EVAL, and the shards that have seen each.
//!
//! Clients such as ioredis rely on EVALSHA in a pipeline after one EVAL on the same connection. So the
//! first EVALSHA for another shard becomes an EVAL.

use std::collections::BTreeMap;

use bytes::Bytes;
use kelp_redis::command::Command;
use kelp_redis::script_name;

use crate::ports::shard::Owner;

/// Several times the scripts of a job queue. Further ones get `NOSCRIPT` in other shards.
const BYTES_MAX: usize = 1 << 20;

/// The memory of a script besides its source.
const SCRIPT_BYTES: usize = 256;

#[derive(Default)]
pub(in crate::ports::redis_port) struct SentScripts {
    by_name: BTreeMap<Vec<u8>, (Bytes, Vec<Owner>)>,
    bytes: usize,
}

impl SentScripts {
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Sees a scripting command for `owner`. Returns whether it has changed its words.
    pub(crate) fn complete(
        &mut self,
        command: &Command,
        words: &mut [Bytes],
        owner: Owner,
    ) -> bool {
        // Only its execution shows the shard of a script without keys.
        let is_keyless = words.get(2).is_some_and(|count| count == "0");
        let owner_if_sure = (!is_keyless).then_some(owner);
        match command.name {
            "script|flush" => *self = Self::default(),
            "eval" | "eval_ro" if self.bytes + SCRIPT_BYTES + words[1].len() <= BYTES_MAX => {
                self.by_name
                    .entry(script_name(&words[1]).into())
                    .or_insert_with(|| {
                        self.bytes += SCRIPT_BYTES + words[1].len();
                        (
                            Bytes::copy_from_slice(&words[1]),
                            Vec::from_iter(owner_if_sure),
                        )
                    });
            }
            "evalsha" | "evalsha_ro" => {
                let known = self.by_name.get_mut(&words[1].to_ascii_lowercase());
                if let Some((source, shards)) =
                    known.filter(|(_, shards)| is_keyless || !shards.contains(&owner))
                {
                    shards.extend(owner_if_sure);
                    (words[0], words[1]) = (command.name.replace("sha", "").into(), source.clone());
                    return true;
                }
            }
            _ => {}
        }
        false
    }
}
