//! Audit logging of bulk deletes.

use kelp_admin::logs::AUDIT_TARGET;
use kelp_wire::{Operation, Operations};

use super::RequestMark;
use crate::access::{AccessGate, describe_range_deletion};
use crate::ports::admission::KEYS_MANY;
use crate::ports::connections::PortContext;
use crate::ports::connections::caller::Caller;

/// Whether these steps delete a range, or many keys.
fn delete_much(operations: Operations<'_>) -> bool {
    let is_range = |operation| matches!(operation, Operation::DeleteRange { .. });
    let is_delete = |operation: &Operation<'_>| matches!(operation, Operation::Delete { .. });
    operations.iter().any(is_range)
        || (operations.count() >= KEYS_MANY
            && operations.iter().filter(is_delete).count() >= KEYS_MANY)
}

/// Records the bulk deletes of one client.
#[derive(Clone, Copy)]
pub(super) struct DeletionAudit<'a> {
    pub(super) port: &'a PortContext,
    pub(super) gate: &'a AccessGate,
    pub(super) caller: &'a Caller,
}

impl DeletionAudit<'_> {
    /// Logs the client of a bulk delete and marks the request for the slow log.
    pub(super) fn note_deletions(
        self,
        mark: RequestMark,
        database: u8,
        operations: &[Operations<'_>],
    ) -> RequestMark {
        if !operations.iter().copied().any(delete_much) {
            return mark;
        }
        let mut steps = operations.iter().flat_map(Operations::iter);
        let range = steps.find_map(|step| match step {
            Operation::DeleteRange { start, end } => Some((start, end)),
            _ => None,
        });
        let what = range.map_or_else(
            || format!("delete {KEYS_MANY} or more keys"),
            |(start, end)| describe_range_deletion(start, end),
        );
        self.note_bulk_delete(mark, &format!("{what} in database {database}"))
    }

    pub(super) fn note_bulk_delete(self, mark: RequestMark, what: &str) -> RequestMark {
        self.port.access.note_deletion(self.gate.actor(), what);
        self.log_bulk_delete(mark)
    }

    /// Like `note_bulk_delete`, without an audit record.
    pub(super) fn log_bulk_delete(self, mark: RequestMark) -> RequestMark {
        tracing::info!(target: AUDIT_TARGET, by = %self.caller, "a client deletes many keys");
        RequestMark {
            is_major: true,
            ..mark
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;

    use super::*;

    fn check(operations: &[Operation<'_>], expected: bool) {
        let mut bytes = BytesMut::new();
        Operations::encode(operations, &mut bytes).unwrap();
        let operations = Operations::new(&bytes).unwrap();
        assert_eq!(delete_much(operations), expected);
    }

    #[test]
    fn a_range_or_a_thousand_keys_are_much() {
        check(&[Operation::delete("k"), Operation::put("k", "v")], false);
        check(
            &[Operation::get("k"), Operation::delete_range("a", "b")],
            true,
        );
        check(&vec![Operation::delete("k"); KEYS_MANY], true);
        check(&vec![Operation::delete("k"); KEYS_MANY - 1], false);
        check(&vec![Operation::put("k", "v"); KEYS_MANY], false);
    }
}
