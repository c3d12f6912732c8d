//! What the pops of lists and sorted sets share: their arguments, and how they wait.

use std::time::Duration;

use bytes::Bytes;

use crate::arguments::{at_least, is, next, next_many};
use crate::{Blocked, ClaimWait, Context, Error, Kind, Reply, Result};

/// A pop from one end of the first of several keys that exists.
pub(crate) struct Pop<'a, End> {
    pub(crate) keys: &'a [Bytes],
    pub(crate) end: End,
    pub(crate) count: u64,
}

impl<'a, End> Pop<'a, End> {
    pub(crate) fn new(keys: &'a [Bytes], end: End, count: u64) -> Self {
        Self { keys, end, count }
    }

    /// Reads `numkeys key... end [COUNT count]`.
    pub(crate) fn parse(arguments: &'a [Bytes], end: fn(&[u8]) -> Result<End>) -> Result<Self> {
        let key_count = at_least(&arguments[0], 1, "ERR numkeys should be greater than 0")?;
        let mut rest = arguments[1..].iter();
        let keys = next_many(&mut rest, key_count).ok_or_else(Error::syntax)?;
        let mut pop = Self::new(keys, end(next(&mut rest)?)?, 1);
        if let [name, count, after @ ..] = rest.as_slice()
            && is(name, "count")
        {
            pop.count = at_least(count, 1, "ERR count should be greater than 0")?;
            rest = after.iter();
        }
        rest.next().map_or(Ok(pop), |_| Err(Error::syntax()))
    }
}

/// Makes the command wait until one of `keys` holds a `kind`, and returns the reply for a timeout.
pub(crate) fn wait(
    context: &mut Context<'_>,
    keys: &[Bytes],
    kind: Kind,
    timeout: Option<Duration>,
) -> Reply {
    context.block(Blocked {
        keys: keys.to_vec(),
        kind,
        wakes_on_removal: false,
        timeout,
        retry: None,
        claim: ClaimWait::default(),
    });
    Reply::NullArray
}
