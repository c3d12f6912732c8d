//! Builder for conditional, atomic transactions.

mod parts;

use std::ops::Deref;

use bytes::BytesMut;
use kelp_wire::{Comparison, RequestError};

use crate::{Condition, Operation, Step};
use parts::Parts;

/// Comparisons, and what to do when all of them hold or one does not. It borrows its keys and values;
/// [`OwnedTransaction`] copies them.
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
    /// The parts that it owns. They come before the borrowed ones.
    owned: Parts,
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

    pub(crate) fn encode(&self) -> Result<BytesMut, RequestError> {
        let comparisons = self
            .owned
            .comparisons()
            .chain(self.comparisons.iter().copied());
        let comparisons: Vec<_> = comparisons.collect();
        let [then, otherwise] =
            [(true, &self.then), (false, &self.otherwise)].map(|(holds, borrowed)| {
                let borrowed = borrowed.iter().copied().map(Step::from);
                self.owned.steps(holds).chain(borrowed).collect::<Vec<_>>()
            });
        let mut body = BytesMut::new();
        kelp_wire::Transaction::encode_steps(&comparisons, &then, &otherwise, &mut body)?;
        Ok(body)
    }
}

/// A [`Transaction`] that copies its keys and values, so it can be built from temporaries, returned,
/// and sent to another task. It also takes increments.
///
/// ```no_run
/// use kelp_client::{Client, ClientError, Condition, Operation, OwnedTransaction};
///
/// async fn pay(client: &Client, order: u64) -> Result<bool, ClientError> {
///     let payment = OwnedTransaction::new()
///         .when(format!("paid/{order}"), Condition::Absent)
///         .then(Operation::put(&format!("paid/{order}"), "yes"))
///         .then(Operation::increment("balance", -5));
///     Ok(client.transact(&payment).await?.succeeded)
/// }
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OwnedTransaction(Transaction<'static>);

impl OwnedTransaction {
    /// Creates an empty transaction.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a condition on a key.
    #[must_use]
    pub fn when(mut self, key: impl AsRef<[u8]>, condition: Condition<'_>) -> Self {
        self.0.owned.compare(key.as_ref(), condition);
        self
    }

    /// Adds a step to run if all comparisons hold.
    #[must_use]
    pub fn then<'a>(mut self, step: impl Into<Step<'a>>) -> Self {
        self.0.owned.push(true, step.into());
        self
    }

    /// Adds a step to run if any comparison fails.
    #[must_use]
    pub fn otherwise<'a>(mut self, step: impl Into<Step<'a>>) -> Self {
        self.0.owned.push(false, step.into());
        self
    }
}

impl Deref for OwnedTransaction {
    type Target = Transaction<'static>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}
