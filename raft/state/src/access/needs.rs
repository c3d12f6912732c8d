//! The right and the keys that each operation of the log needs.

use kelp_redis::acl::KeyAccess::{Read, ReadWrite, Write};
use kelp_redis::acl::{Action, MissingRight, Rights};

use crate::model::{ConditionRef, OperationRef};

/// Whether the user may run an operation in `database`.
#[inline]
pub(crate) fn is_allowed(rights: &Rights, database: u8, operation: &OperationRef<'_>) -> bool {
    check_operation(rights, database, operation).is_ok()
        && (rights.check_database(database).is_ok() || !names_keys(operation))
}

/// Whether `check_operation` checks keys of it. A Redis request may select another database.
fn names_keys(operation: &OperationRef<'_>) -> bool {
    match operation {
        OperationRef::Get { .. }
        | OperationRef::Put { .. }
        | OperationRef::Delete { .. }
        | OperationRef::Append { .. }
        | OperationRef::Expire { .. }
        | OperationRef::Increment { .. }
        | OperationRef::CompareAndSwap { .. }
        | OperationRef::DeleteRange { .. }
        | OperationRef::Batch(_)
        | OperationRef::Transaction(_) => true,
        OperationRef::Redis { .. }
        | OperationRef::Access { .. }
        | OperationRef::OpenSession
        | OperationRef::CloseSession { .. }
        | OperationRef::Sweep { .. }
        | OperationRef::HashAt { .. }
        | OperationRef::RaiseFeatures { .. }
        | OperationRef::Announce { .. }
        | OperationRef::SetUnixOffset { .. }
        | OperationRef::SlotRule { .. }
        | OperationRef::Shard { .. }
        | OperationRef::RaiseRevisionBase { .. }
        | OperationRef::BeginEpoch { .. }
        | OperationRef::Cancel { .. }
        | OperationRef::NoteMachine { .. } => false,
    }
}

/// Checks an operation in `database`. A transaction needs the rights of both branches.
///
/// A Redis request passes: `kelp-redis` checks it once it is decoded. So do the operations that no
/// client can cause, and `access`, which is bound to the revision that its node has checked.
pub fn check_operation(
    rights: &Rights,
    database: u8,
    operation: &OperationRef<'_>,
) -> Result<(), MissingRight> {
    match *operation {
        OperationRef::Get { key } => rights.check_key(Action::Get, database, key, Read),
        OperationRef::Put { key, .. } => rights.check_key(Action::Set, database, key, Write),
        OperationRef::Delete { key } => rights.check_key(Action::Delete, database, key, Write),
        OperationRef::Append { key, .. } => rights.check_key(Action::Append, database, key, Write),
        OperationRef::Expire { key, .. } => rights.check_key(Action::Expire, database, key, Write),
        OperationRef::Increment { key, .. } => {
            rights.check_key(Action::Increment, database, key, ReadWrite)
        }
        OperationRef::CompareAndSwap {
            key,
            condition,
            value,
            ..
        } => {
            let compares_value = matches!(condition, ConditionRef::Value(_));
            let action = value.map_or(Action::Delete, |_| Action::Set);
            rights.check_key(
                action,
                database,
                key,
                if compares_value { ReadWrite } else { Write },
            )
        }
        OperationRef::DeleteRange { first, end, .. } => {
            let end = (!end.is_empty()).then_some(end);
            rights.check_range(Action::DeleteRange, database, (first, end), Write)
        }
        OperationRef::Batch(batch) => batch
            .parts()
            .try_for_each(|part| check_operation(rights, database, &part)),
        OperationRef::Transaction(transaction) => transaction
            .all_parts()
            .try_for_each(|part| check_operation(rights, database, &part)),
        OperationRef::Redis { .. }
        | OperationRef::Access { .. }
        | OperationRef::OpenSession
        | OperationRef::CloseSession { .. }
        | OperationRef::Sweep { .. }
        | OperationRef::HashAt { .. }
        | OperationRef::RaiseFeatures { .. }
        | OperationRef::Announce { .. }
        | OperationRef::SetUnixOffset { .. }
        | OperationRef::SlotRule { .. }
        | OperationRef::Shard { .. }
        | OperationRef::RaiseRevisionBase { .. }
        | OperationRef::BeginEpoch { .. }
        | OperationRef::Cancel { .. }
        | OperationRef::NoteMachine { .. } => Ok(()),
    }
}
