//! The right and the keys that each request of the binary protocol needs.
//!
//! No match here has a wildcard, so a new request does not compile until it has its right.

use kelp_redis::acl::{Action, KeyAccess, MissingRight, Rights};
use kelp_redis::command::Command;
use kelp_redis::restore_step;
use kelp_redis::shard::needs_map;
use kelp_state::OperationRef;
use kelp_state::access::check_operation;
use kelp_wire::{Operations, Request, RespVersion, Watch, key_after_prefix};

use crate::access::RightsCheck;
use crate::observe::reports::{ReportKind, ReportRequest};
use crate::ports::connections::scan::check_scan;
use crate::ports::services::administration::AccessRequest;
use crate::ports::services::backup::check_step;
use crate::ports::shard::{expiry_in_log, operation_of_step};

/// Checks a request. One that is invalid passes, and is refused by the code that reads it.
#[inline]
pub(super) fn check(rights: &Rights, request: &Request<'_>) -> Result<RightsCheck, MissingRight> {
    let database = database_of(request);
    let checked = check_action(rights, database.unwrap_or(0), request)?;
    // Redis commands name a database only by selecting another one than 0.
    if let Some(database) = database
        && !matches!(request, Request::Redis { database: 0, .. })
    {
        rights.check_named_database(database)?;
    }
    Ok(checked)
}

/// Whether a node that has not applied the map of shards would execute it wrongly.
pub(super) fn map(request: &Request<'_>) -> bool {
    let is_such =
        |words: &Vec<_>| Command::resolve(words).is_ok_and(|own| needs_map(own.innermost(words).0));
    matches!(request, Request::Redis { commands, .. } if commands.to_vec().iter().any(is_such))
}

#[inline]
pub(super) fn database_of(request: &Request<'_>) -> Option<u8> {
    match *request {
        Request::Get { database, .. }
        | Request::Put { database, .. }
        | Request::Delete { database, .. }
        | Request::Expire { database, .. }
        | Request::Incr { database, .. }
        | Request::Cas { database, .. }
        | Request::Batch { database, .. }
        | Request::Txn { database, .. }
        | Request::Redis { database, .. } => Some(database),
        Request::Scan(scan) => Some(scan.database),
        Request::Watch(watch) => Some(watch.database),
        Request::Hello(_)
        | Request::Echo { .. }
        | Request::Session { .. }
        | Request::Status
        | Request::Metrics
        | Request::SlowLog
        | Request::Backup { .. }
        | Request::Members { .. } => None,
    }
}

#[inline]
fn check_action(
    rights: &Rights,
    database: u8,
    request: &Request<'_>,
) -> Result<RightsCheck, MissingRight> {
    let finally = |action| Ok(rights.check(action).map(|()| RightsCheck::Final)?);
    let check_key = |action, key, access| rights.check_key(action, database, key, access);
    let again = match *request {
        Request::Hello(_) | Request::Echo { .. } | Request::Session { .. } => Ok(()),
        Request::Get { key, .. } => check_key(Action::Get, key, KeyAccess::Read),
        Request::Put { key, .. } => check_key(Action::Set, key, KeyAccess::Write),
        Request::Delete { key, .. } => check_key(Action::Delete, key, KeyAccess::Write),
        Request::Expire { key, .. } => check_key(Action::Expire, key, KeyAccess::Write),
        Request::Incr { key, .. } => check_key(Action::Increment, key, KeyAccess::ReadWrite),
        Request::Cas {
            key,
            condition,
            value,
            options,
            ..
        } => {
            let operation = OperationRef::CompareAndSwap {
                key,
                condition,
                value,
                expiry: expiry_in_log(options.expiry),
            };
            check_operation(rights, database, &operation)
        }
        Request::Batch { operations, .. } => check_steps(rights, database, operations),
        Request::Txn { transaction, .. } => transaction
            .comparisons()
            .try_for_each(|compared| check_key(Action::Get, compared.key, KeyAccess::Read))
            .and_then(|()| check_steps(rights, database, transaction.then))
            .and_then(|()| check_steps(rights, database, transaction.otherwise)),
        Request::Redis { commands, .. } => {
            let request = kelp_redis::Request {
                is_transaction: true,
                commands: commands.to_vec(),
                ..kelp_redis::Request::command(Vec::new(), RespVersion::V2)
            };
            rights.check_request_in(database, &request)?;
            // Apply trusts the state of a step, so a wrong one can leave a malformed key.
            if matches!(&request.commands[..], [only] if restore_step(only).is_some()) {
                rights.check_all_keys(Action::Set, KeyAccess::Write)?;
            }
            Ok(())
        }
        Request::Scan(scan) => check_scan(rights, &scan),
        Request::Watch(watch) => check_watch(rights, &watch),
        Request::Status => return finally(Action::Status),
        Request::Metrics => return finally(Action::Metrics),
        Request::SlowLog => return finally(Action::SlowLog),
        Request::Backup { step, .. } => {
            return check_step(rights, step).map(|()| RightsCheck::Final);
        }
        Request::Members { change, .. } => {
            return members_action(change).map_or(Ok(RightsCheck::Final), finally);
        }
    };
    again.map(|()| RightsCheck::Repeated)
}

pub(super) fn check_watch(rights: &Rights, watch: &Watch<'_>) -> Result<(), MissingRight> {
    if !watch.is_prefix {
        return rights.check_key(Action::Watch, watch.database, watch.key, KeyAccess::Read);
    }
    let end = key_after_prefix(watch.key);
    rights.check_range(
        Action::Watch,
        watch.database,
        (watch.key, end.as_deref()),
        KeyAccess::Read,
    )
}

fn check_steps(rights: &Rights, database: u8, steps: Operations<'_>) -> Result<(), MissingRight> {
    let mut steps = steps.steps();
    steps.try_for_each(|step| check_operation(rights, database, &operation_of_step(step)))
}

/// The request `members` also carries reports and requests about users.
fn members_action(json: &[u8]) -> Option<Action> {
    if let Some(request) = AccessRequest::decode(json) {
        return request.ok()?.action();
    }
    Some(
        match ReportRequest::decode(json).map(|request| request.report) {
            Some(ReportKind::Status) => Action::Status,
            Some(ReportKind::Metrics) => Action::Metrics,
            Some(ReportKind::SlowLog) => Action::SlowLog,
            None => Action::Members,
        },
    )
}
