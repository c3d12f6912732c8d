//! Shows the commands within scripts to MONITOR and CLIENT TRACKING (docs/adr/0095).
//!
//! An observed script runs alone, and its reply lists its calls. Keys that it has read without
//! declaring them were not registered in time, so they are invalidated right after the reply. If the
//! calls are unknown, the client drops its whole cache, and MONITOR says that they are missing.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use kelp_redis::ScriptCalls;
use kelp_redis::command::Command;
use kelp_redis::table::Flag;
use kelp_state::MIGRATION_FEATURES;

use super::Next;
use crate::ports::failure::{Effect, Result};
use crate::ports::redis_port::connection::Connection;
use crate::ports::redis_port::execute::{Call, Executed};
use crate::ports::redis_port::proposal::Purpose;
use crate::ports::redis_port::replies::recorder::{has_monitors, show_to_monitors};

/// What stands for the client's address in a line of MONITOR, as in Redis.
const SOURCE: &str = "lua";

/// The need to know the calls of a request: for monitors, for its connection, or for both.
#[derive(Clone, Copy)]
pub(crate) struct Observers {
    is_tracked: bool,
}

impl Observers {
    /// Those of a request that starts now.
    pub(crate) fn of<'a>(
        connection: &Connection,
        mut commands: impl Iterator<Item = &'a Command>,
    ) -> Option<Self> {
        let is_tracked = connection.recipient.tracking.tracks_next_read();
        ((is_tracked || has_monitors(&connection.context)) && commands.any(Command::runs_script))
            .then_some(Self { is_tracked })
    }

    /// Makes `call` report its calls. `None` if it cannot.
    pub(crate) fn ask(self, connection: &Connection, call: &mut Arc<Call>) -> Option<Self> {
        // A relaying node may fetch the stored reply, and would pass it on as it is.
        if connection.hops > 0 || connection.context.replica().raft.features() < MIGRATION_FEATURES
        {
            self.note_unknown(connection);
            return None;
        }
        Arc::make_mut(call).request.reports_calls = true;
        Some(self)
    }

    /// Takes the calls out of the result of a request that was asked for them.
    pub(crate) fn take(self, connection: &Connection, call: &Call, result: &mut Result<Executed>) {
        let calls = match result {
            Ok(executed) => ScriptCalls::take(&mut executed.reply),
            Err(failure) if matches!(failure.effect, Effect::Moved(_)) => {
                return self.note_unknown(connection);
            }
            Err(_) => None,
        };
        let Some(calls) = calls else { return };
        if has_monitors(&connection.context) {
            for (database, words) in &calls.commands {
                show_to_monitors(&connection.context, *database, &SOURCE, words);
            }
        }
        if calls.omitted_count > 0 {
            self.note_unknown(connection);
        } else if self.is_tracked {
            let keys = undeclared_reads(call, &calls);
            connection.recipient.invalidate_keys(keys);
        }
    }

    /// Call it for a request whose calls this node does not learn.
    pub(crate) fn note_unknown(self, connection: &Connection) {
        if self.is_tracked {
            connection.recipient.invalidate_all();
        }
        if has_monitors(&connection.context) {
            let text = Bytes::from_static(b"(commands of this script are not shown)");
            show_to_monitors(&connection.context, connection.database, &SOURCE, &[text]);
        }
    }

    /// Runs a script that was asked for its calls.
    pub(crate) fn run(self, connection: &Connection, call: Arc<Call>) -> Next {
        let context = Arc::clone(&connection.context);
        Next::alone(async move {
            let mut result = if context.writing_scripts.contains(&call) {
                context.propose(&call, Purpose::Command).await
            } else {
                context.execute(&call, Purpose::Command).await
            };
            Next::then(move |scheduler, _| {
                self.take(&scheduler.connection, &call, &mut result);
                Next::executed(result)
            })
        })
    }
}

/// The keys of reading commands that no script of the request has declared.
fn undeclared_reads(call: &Call, calls: &ScriptCalls) -> Vec<Bytes> {
    fn keys(words: &[Bytes], is_wanted: fn(&Command) -> bool) -> Vec<&Bytes> {
        let command = Command::resolve(words).ok().filter(|own| is_wanted(own));
        command.map_or_default(|command| command.keys_of(words))
    }
    let scripts = call.request.commands.iter();
    let declared: BTreeSet<_> = scripts
        .flat_map(|words| keys(words, Command::runs_script))
        .collect();
    let read: BTreeSet<_> = (calls.commands.iter())
        .flat_map(|(_, words)| keys(words, |command| command.has(Flag::ReadOnly)))
        .collect();
    let undeclared = read.difference(&declared);
    undeclared.map(|key| Bytes::copy_from_slice(key)).collect()
}
