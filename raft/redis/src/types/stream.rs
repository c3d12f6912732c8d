//! Streams and their consumer groups. A stream is always in rows.
//!
//! Deliveries, claims and acknowledgements write only the rows of their group. As in Redis, they
//! neither fail a WATCH nor wake blocked readers.

mod add;
mod claim;
mod delivery;
mod export;
mod group;
mod id;
mod id_table;
mod idempotence;
mod idle;
pub(crate) mod image;
mod info;
mod manage;
mod named_row;
mod pending;
mod read;
mod record;
mod references;
mod release;
#[cfg(test)]
mod tests;
mod transfer;
mod trim;

use bytes::Bytes;

use crate::arguments::integer;
use crate::arguments::is;
use crate::collection::Collection;
use crate::table::{self, commands};
use crate::{Direction, Error, Result, Rules};

pub(crate) use export::StreamExport;
pub(crate) use group::groups_unchanged_since;
pub(crate) use idempotence::DEFAULT_LIMITS;
pub use idempotence::automatic_id;
pub(crate) use read::without_claim_option;
pub(crate) use transfer::{fill, read_all};

commands! {
    Stream:
    "xack" -4 [Write Fast] OneKey: Write, Log => pending::xack, "5.0.0" "Acknowledges pending entries of a group.";
    "xackdel" -6 [Write Fast] OneKey: Write, Log => references::xackdel, "8.2.0"
        "Acknowledges pending entries and removes them from the stream." { rule: Rules::has_reference_policies };
    "xadd" -5 [Write DenyOom Fast] OneKey: Write, Log => add::xadd, "5.0.0"
        "Appends an entry, and optionally trims the stream." { option_rule: (Rules::has_stream_producers, add::is_idempotent) };
    "xautoclaim" -6 [Write; CollectsReads] OneKey: ReadWrite, Log => claim::xautoclaim, "6.2.0"
        "Finds idle pending entries and gives them to a consumer.";
    "xcfgset" -2 [Write Fast] OneKey: Write, Log => idempotence::xcfgset, "8.6.0"
        "Sets how long a stream remembers the ids of IDMP, and how many." { rule: Rules::has_stream_producers };
    "xclaim" -6 [Write Fast; CollectsReads] OneKey: ReadWrite, Log => claim::xclaim, "5.0.0" "Gives the named pending entries to a consumer.";
    "xdel" -3 [Write Fast] OneKey: Write, Log => trim::xdel, "5.0.0" "Removes entries by id.";
    "xdelex" -5 [Write Fast] OneKey: Write, Log => references::xdelex, "8.2.0"
        "Removes entries by id, with a policy for the groups that need them." { rule: Rules::has_reference_policies };
    "xgroup" -2 [] NoKey, Container, "5.0.0" "Manages consumer groups.";
    "xgroup|create" -5 [Write DenyOom] Range(2, 2, 1): Write, Log => manage::create, "5.0.0"
        "Adds a group that reads after an id.";
    "xgroup|createconsumer" 5 [Write DenyOom] Range(2, 2, 1): Write, Log => manage::create_consumer, "6.2.0"
        "Adds a consumer to a group.";
    "xgroup|delconsumer" 5 [Write] Range(2, 2, 1): Write, Log => manage::delete_consumer, "5.0.0"
        "Removes a consumer with its pending list." { staged_removal: manage::delete_consumer_step };
    "xgroup|destroy" 4 [Write] Range(2, 2, 1): Write, Log => manage::destroy, "5.0.0" "Removes a group with its consumers.";
    "xgroup|help" 2 [Loading; DescribesTable] NoKey, View => table::help, "5.0.0" "Lists the subcommands.";
    "xgroup|setid" -5 [Write] Range(2, 2, 1): Write, Log => manage::set_id, "5.0.0" "Sets the id after which a group reads.";
    "xidmprecord" 5 [Write DenyOom Fast] OneKey: Write, Log => idempotence::xidmprecord, "8.6.2"
        "Remembers an id of IDMP for an existing entry." { rule: Rules::has_stream_producers };
    "xinfo" -2 [] NoKey, Container, "5.0.0" "Describes streams.";
    "xinfo|consumers" 4 [ReadOnly] Range(2, 2, 1): Read, View => info::consumers, "5.0.0" "Describes each consumer of a group.";
    "xinfo|groups" 3 [ReadOnly] Range(2, 2, 1): Read, View => info::groups, "5.0.0" "Describes each group of a stream.";
    "xinfo|help" 2 [Loading; DescribesTable] NoKey, View => table::help, "5.0.0" "Lists the subcommands.";
    "xinfo|stream" -3 [ReadOnly] Range(2, 2, 1): Read, View => info::stream, "5.0.0"
        "Describes a stream, with FULL also its contents.";
    "xlen" 2 [ReadOnly Fast] OneKey: Read, View => read::xlen, "5.0.0" "Counts the entries.";
    "xnack" -7 [Write Fast] OneKey: Write, Log => release::xnack, "8.8.0"
        "Releases pending entries, so that any consumer can claim them." { rule: Rules::has_xnack };
    "xpending" -3 [ReadOnly] OneKey: Read, View => pending::xpending, "5.0.0" "Counts or lists the pending entries of a group.";
    "xrange" -4 [ReadOnly] OneKey: Read, View => read::xrange(Direction::Forward), "5.0.0" "Returns the entries between two ids.";
    "xread" -4 [ReadOnly Blocking] Found(read::key_positions): Read, BlockingIfAsked => read::xread, "5.0.0"
        "Returns or waits for entries after the given ids.";
    "xreadgroup" -7 [Write Blocking; CollectsReads] Found(read::key_positions): ReadWrite, BlockingIfAsked => read::xread, "5.0.0"
        "Delivers new or pending entries to a consumer.";
    "xrevrange" -4 [ReadOnly] OneKey: Read, View => read::xrange(Direction::Reverse), "5.0.0" "Returns the entries between two ids, newest first.";
    "xsetid" -3 [Write DenyOom Fast] OneKey: Write, Log => add::xsetid, "5.0.0" "Sets the last id and the counters of a stream.";
    "xtrim" -4 [Write] OneKey: Write, Log => trim::xtrim, "5.0.0"
        "Removes the oldest entries.";
}

/// The result of OBJECT ENCODING.
pub(crate) fn encoding(_: &Collection) -> &'static str {
    "stream"
}

/// A COUNT for which zero or less means no limit.
fn count_or_all(count: i64) -> usize {
    usize::try_from(count)
        .ok()
        .filter(|count| *count > 0)
        .unwrap_or(usize::MAX)
}

/// An integer argument. A negative one is the error `text`.
fn unsigned(argument: &[u8], text: &'static str) -> Result<u64> {
    u64::try_from(integer(argument)?).map_err(|_| Error::of(text))
}

/// Whether the options of XREAD or XREADGROUP ask to wait.
pub(crate) fn has_block_option(mut options: &[Bytes]) -> bool {
    loop {
        options = match options {
            [word, _, _, rest @ ..] if is(word, "group") => rest,
            [word, _, ..] if is(word, "block") => return true,
            [word, rest @ ..] if !is(word, "streams") => rest,
            _ => return false,
        };
    }
}
