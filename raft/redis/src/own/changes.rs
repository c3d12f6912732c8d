//! The arguments of KELP.CHANGES. The node executes it.

use std::time::Duration;

use bytes::Bytes;
use kelp_wire::key_after_prefix;

use super::{KeyRange, parse_revision};
use crate::arguments::{at_least, keyword, next};
use crate::{Error, Result};

/// `KELP.CHANGES prefix [AFTER revision] [BLOCK milliseconds]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangesQuery {
    pub prefix: Bytes,
    /// `None` stands for the newest revision.
    pub after: Option<u64>,
    /// How long it waits for a change. `BLOCK 0` is the longest duration.
    pub wait: Duration,
}

impl ChangesQuery {
    /// Reads a call whose arity was checked.
    pub fn parse(arguments: &[Bytes]) -> Result<Self> {
        let mut query = Self {
            prefix: arguments[1].clone(),
            after: None,
            wait: Duration::ZERO,
        };
        let mut rest = arguments[2..].iter();
        while let Some(word) = rest.next() {
            match (&keyword(word)[..], next(&mut rest)?) {
                (b"after", revision) => query.after = Some(parse_revision(revision)?),
                (b"block", millis) => {
                    query.wait = match at_least(millis, 0, "ERR BLOCK is milliseconds, from 0 on")?
                    {
                        0 => Duration::MAX,
                        millis => Duration::from_millis(millis),
                    };
                }
                _ => return Err(Error::syntax()),
            }
        }
        Ok(query)
    }
}

pub(super) fn covered_range(arguments: &[Bytes]) -> Option<KeyRange> {
    let prefix = arguments.get(1)?;
    Some((prefix.clone(), key_after_prefix(prefix)))
}
