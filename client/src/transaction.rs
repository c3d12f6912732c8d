//! Builder for conditional, atomic transactions.

use bytes::BytesMut;
use kelp_wire::{Comparison, RequestError};

use crate::{Condition, Operation};

/// Comparisons, and what to do when all of them hold or one does not.
///
/// ```
/// use kelp_client::{Condition, Operation, Transaction};
///
/// let take_over = Transaction::new()
///     .when("leader", Condition::value("ann"))
///     .then(Operation::put("leader", "bob"))
///     .otherwise(Operation::get("leader"));
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Transaction<'a> {
    comparisons: Vec<Comparison<'a>>,
    then: Vec<Operation<'a>>,
    otherwise: Vec<Operation<'a>>,
}

impl<'a> Transaction<'a> {
    /// Creates an empty transaction.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a condition on a key.
    #[must_use]
    pub fn when(mut self, key: &'a (impl AsRef<[u8]> + ?Sized), condition: Condition<'a>) -> Self {
        let key = key.as_ref();
        self.comparisons.push(Comparison { key, condition });
        self
    }

    /// Adds an operation to run if all comparisons hold.
    #[must_use]
    pub fn then(mut self, operation: Operation<'a>) -> Self {
        self.then.push(operation);
        self
    }

    /// Adds an operation to run if any comparison fails.
    #[must_use]
    pub fn otherwise(mut self, operation: Operation<'a>) -> Self {
        self.otherwise.push(operation);
        self
    }

    pub(crate) fn operations(&self, succeeded: bool) -> &[Operation<'a>] {
        if succeeded {
            &self.then
        } else {
            &self.otherwise
        }
    }

    pub(crate) fn encode(&self) -> Result<BytesMut, RequestError> {
        let mut body = BytesMut::new();
        let (then, otherwise) = (&self.then, &self.otherwise);
        kelp_wire::Transaction::encode(&self.comparisons, then, otherwise, &mut body)?;
        Ok(body)
    }
}
