//! What a split would move, and whether that is worth it.

use kelp_command::Failure;
use kelp_server::ports::services::administration::{ShardSlots, SlotRange};
use serde::Serialize;

use super::slots::{footnotes, measure, range_table};
use crate::base::connection::Target;

/// A side with less of the bytes gets nearly nothing. It is far above the error of the samples.
const SIDE_PERCENT_MIN: u64 = 10;

/// The JSON of `kelp shard split --dry-run`.
#[derive(Debug, Serialize)]
pub(super) struct Preview {
    shard: u32,
    stays: SlotRange,
    moves: SlotRange,
    other_bytes: u64,
    is_exact: bool,
    halving_slot: Option<u16>,
    pub(super) warning: Option<String>,
    #[serde(skip)]
    footnotes: String,
}

impl Preview {
    pub(super) async fn request(
        target: &Target,
        number: u32,
        at: Option<u16>,
    ) -> Result<Self, Failure> {
        let shard = measure(target, Some(number)).await?.pop();
        let shard = shard.filter(|shard| shard.has_answered).ok_or_else(|| {
            Failure::unavailable(format!("no node of shard {number} reports its slots"))
        })?;
        let (first, last, at) = (
            shard.first_slot,
            shard.last_slot,
            at.unwrap_or(shard.middle_slot()),
        );
        if at <= first || at > last {
            return Err(Failure::refused(format!(
                "shard {number} has the slots {first} to {last}: a split at {at} leaves one side without any"
            )));
        }
        Ok(Self {
            shard: number,
            stays: shard.sum(first..=at - 1),
            moves: shard.sum(at..=last),
            other_bytes: shard.other_bytes,
            is_exact: shard.is_exact,
            halving_slot: shard.halving_slot(),
            warning: warning(&shard, at),
            footnotes: footnotes(&shard),
        })
    }

    pub(super) fn text(&self) -> String {
        range_table(&[("stays", self.stays), ("moves", self.moves)]) + &self.footnotes
    }
}

fn warning(shard: &ShardSlots, at: u16) -> Option<String> {
    let amount = uneven_share(shard, at)?;
    let advice = match shard.halving_slot() {
        Some(at) if uneven_share(shard, at).is_none() => format!("--at {at} divides them best"),
        _ => "no slot halves them, because one {tag} or the other databases have most".to_owned(),
    };
    Some(format!(
        "this split moves {amount} of the shard's bytes; {advice}"
    ))
}

/// What a split at `at` moves, if that is nearly all or nothing. An empty shard divides evenly.
fn uneven_share(shard: &ShardSlots, at: u16) -> Option<String> {
    let percent = (100 * shard.sum(at..=shard.last_slot).bytes).checked_div(shard.bytes())?;
    if percent < SIDE_PERCENT_MIN {
        Some(format!("nearly nothing ({percent} %)"))
    } else {
        (percent >= 100 - SIDE_PERCENT_MIN).then(|| format!("nearly all ({percent} %)"))
    }
}
