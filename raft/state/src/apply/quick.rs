//! Recognizes entries that need no disk read and no more work than their size.
//!
//! The answer only selects the thread that applies an entry, never its result.

use bytes::Bytes;
use kelp_redis::Request;
use kelp_redis::table::{self, Flag};

use super::{EntryApplier, deduplicate};
use crate::model::{CommandOpcode, CommandRef, Commands, Entry, Expiry, OperationRef};
use crate::state::{CachedRecord, StateView};

/// Looking up the keys of more commands in advance costs more than a thread switch.
const LOOKUPS_MAX: u64 = 64;

/// The same for running Redis commands in advance.
const TRIALS_MAX: u64 = 8;

impl EntryApplier {
    /// Whether the entry in `payload` can be applied on top of `state` from memory. A cached record
    /// may still be evicted in the microseconds until it is used.
    pub fn is_quick(&self, payload: &Bytes, state: &StateView) -> bool {
        Entry::decode(payload).is_ok_and(|entry| {
            let state = (entry.command_count() <= LOOKUPS_MAX).then_some(state);
            let may_run_redis = entry.command_count() <= TRIALS_MAX;
            entry.sub_batches.iter().all(|sub_batch| {
                let admission =
                    deduplicate::admit(self.nodes.get(&sub_batch.id.node), sub_batch.id);
                let mut commands = Commands::new(&sub_batch.commands);
                admission != deduplicate::Admission::Stored
                    && commands.all(|command| {
                        command.is_ok_and(|command| {
                            (may_run_redis || command.head.opcode != CommandOpcode::REDIS)
                                && self.is_quick_command(&command, state)
                        })
                    })
            })
        })
    }

    fn is_quick_command(&self, command: &CommandRef<'_>, state: Option<&StateView>) -> bool {
        let reads_kept_replies = command.head.identity.is_some_and(|identity| {
            let session = self.sessions.get(identity.session);
            session.is_some_and(|session| {
                identity.sequence <= session.highest || session.long_bytes > 0
            })
        });
        !reads_kept_replies
            && OperationRef::decode(command)
                .is_ok_and(|operation| is_quick(&operation, command.head.database, state))
    }
}

fn is_quick(operation: &OperationRef<'_>, database: u8, state: Option<&StateView>) -> bool {
    match operation {
        OperationRef::Put { expiry, .. } if *expiry != Expiry::Keep => true,
        OperationRef::Put { key, .. }
        | OperationRef::Delete { key }
        | OperationRef::CompareAndSwap { key, .. }
        | OperationRef::Increment { key, .. } => state.is_some_and(|state| {
            matches!(state.get_cached(database, key), Ok(CachedRecord::Hit(_)))
        }),
        OperationRef::Batch(batch) => batch.parts().all(|part| is_quick(&part, database, state)),
        OperationRef::Redis { request } => {
            state.is_some_and(|state| is_quick_request(request, database, state))
        }
        _ => false,
    }
}

/// Tries a command of constant cost on the cached state.
fn is_quick_request(request: &[u8], database: u8, state: &StateView) -> bool {
    Request::decode(Bytes::copy_from_slice(request)).is_ok_and(|request| {
        let is_fast =
            |command: &Vec<Bytes>| table::resolve(command).is_ok_and(|spec| spec.has(Flag::Fast));
        request.watches.is_empty()
            && request.commands.iter().all(is_fast)
            && state.redis_cached(0, database, &request).is_some()
    })
}
