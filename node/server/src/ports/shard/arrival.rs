//! Checks the keys that a request names when it arrives on either port.

use bytes::Bytes;
use kelp_redis::arguments::is;
use kelp_redis::command::Command;
use kelp_redis::shard::{
    Cause, Scope, Sent, Violation, check_command, check_transaction, has_only_one_key,
};
use kelp_state::shard::add_operation;
use kelp_wire::{Operations, Request};

use super::operation_of_step;
use crate::ports::connections::PortContext;
use crate::ports::connections::caller::Caller;
use crate::ports::connections::scan::snapshot_range;

/// The error for a request that the slot rule refuses. `check` runs only if the rule is enabled or
/// is being checked.
#[inline]
pub(crate) fn refusal(
    port: &PortContext,
    caller: &Caller,
    check: impl FnOnce() -> Result<Scope, Violation>,
) -> Option<String> {
    let guard = port.replica.raft.slot_guard();
    let violation = guard.is_active().then(check)?.err()?;
    guard.refusal(&violation, &caller.to_string())
}

/// Checks a command of the Redis port, and copies its arguments only if that is needed.
pub(crate) fn check_redis<'a>(
    database: u8,
    command: &Command,
    is_cluster: bool,
    arguments: impl FnOnce() -> &'a [Bytes],
) -> Result<Scope, Violation> {
    if has_only_one_key(command) {
        return Ok(Scope::Empty);
    }
    let sent = if is_cluster {
        Sent::InClusterMode
    } else {
        Sent::Alone
    };
    check_command(database, arguments(), sent)
}

/// Checks a request of the client port.
pub(crate) fn check_binary(request: &Request<'_>) -> Result<Scope, Violation> {
    if let Request::Redis {
        database, commands, ..
    } = request
    {
        return match &commands.to_vec()[..] {
            // The cursors of a SCAN over shards are kept by a Redis port.
            [only] if only.first().is_some_and(|name| is(name, "scan")) => {
                check_command(*database, only, Sent::Nested)
            }
            [only] => check_command(*database, only, Sent::Alone),
            all => check_transaction(*database, &[], all.iter().map(Vec::as_slice)),
        };
    }
    let mut scope = Scope::Empty;
    let (name, added) = match *request {
        Request::Batch {
            database,
            operations,
            ..
        } => ("batch", add_steps(&mut scope, database, operations)),
        Request::Txn {
            database,
            transaction,
            ..
        } => {
            let added = (transaction.comparisons())
                .try_for_each(|compared| scope.add_key(database, compared.key))
                .and_then(|()| add_steps(&mut scope, database, transaction.then))
                .and_then(|()| add_steps(&mut scope, database, transaction.otherwise));
            ("txn", added)
        }
        Request::Watch(watch) if watch.is_prefix => {
            ("prefix watch", scope.add_prefix(watch.database, watch.key))
        }
        Request::Scan(scan) if let Some((first, end)) = snapshot_range(&scan) => (
            "snapshot scan",
            scope.add_range(scan.database, &first, end.as_deref()),
        ),
        _ => return Ok(scope),
    };
    added.map(|()| scope).map_err(|cause| cause.of(name))
}

fn add_steps(scope: &mut Scope, database: u8, steps: Operations<'_>) -> Result<(), Cause> {
    let mut operations = steps.steps().map(operation_of_step);
    operations.try_for_each(|operation| add_operation(scope, database, &operation))
}
