//! Reads the point in time that an operator names for a restore.

use std::collections::BTreeMap;
use std::str::FromStr;

use jiff::Timestamp;
use kelp_raft::Until;
use kelp_state::{GroupId, Revision};

/// The value of `--until`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Goal {
    /// `revision:N`, or a time with its zone.
    Exact(Until),
    /// A revision, unless it could as well be a Unix time.
    Number(Revision),
    /// `SHARD:N,SHARD:N`: a revision for each shard.
    PerShard(BTreeMap<GroupId, Revision>),
}

/// Reads a revision, or a time as in RFC 3339.
pub(crate) fn parse_until(text: &str) -> Result<Until, String> {
    if let Ok(revision) = text.parse() {
        return Ok(Until::Revision(Revision::new(revision)));
    }
    let time = text.parse::<Timestamp>().ok();
    let millis = time.and_then(|time| u64::try_from(time.as_millisecond()).ok());
    millis.map(Until::Time).ok_or_else(|| {
        "it is neither a revision nor a time with its zone, such as 2026-03-01T14:05:00Z".to_owned()
    })
}

impl Goal {
    /// What it means for one shard. The error is for the operator.
    pub fn of_shard(&self, shard: GroupId) -> Result<Until, String> {
        match self {
            Self::Exact(until) => Ok(*until),
            Self::Number(revision) => Ok(Until::Revision(*revision)),
            Self::PerShard(revisions) => {
                let own = revisions.get(&shard).copied().map(Until::Revision);
                own.ok_or_else(|| format!("--until names no revision of shard {shard}"))
            }
        }
    }

    /// The Unix time in milliseconds that a number can also be, in seconds or milliseconds, between
    /// these two.
    pub(crate) fn time_within(&self, first_ms: u64, last_ms: u64) -> Option<u64> {
        let Self::Number(number) = self else {
            return None;
        };
        let times = [number.get().saturating_mul(1_000), number.get()];
        times
            .into_iter()
            .find(|time| (first_ms / 1_000 * 1_000..=last_ms).contains(time))
    }
}

impl FromStr for Goal {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim();
        let revision = |text: &str| text.parse().ok().map(Revision::new);
        if let Some(exact) = text.strip_prefix("revision:").and_then(revision) {
            return Ok(Self::Exact(Until::Revision(exact)));
        }
        let of_shard = |pair: &str| {
            let (shard, own) = pair.trim().split_once(':')?;
            // No revision is as low as the minutes of a time of day.
            Some((
                GroupId::new(shard.parse::<u8>().ok()?.into()),
                revision(own).filter(|_| own.len() > 2)?,
            ))
        };
        match text
            .split(',')
            .map(of_shard)
            .collect::<Option<BTreeMap<_, _>>>()
        {
            Some(revisions) if revisions.len() == text.split(',').count() => {
                Ok(Self::PerShard(revisions))
            }
            Some(_) => Err("it names a shard twice".to_owned()),
            None => Ok(match parse_until(text)? {
                Until::Revision(number) => Self::Number(number),
                time @ Until::Time(_) => Self::Exact(time),
            }),
        }
    }
}
