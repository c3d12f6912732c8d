//! OBJECT and MEMORY USAGE. The state holds no access times, so reads stay free of writes.

use bytes::Bytes;

use crate::arguments::{integer, is};
use crate::collection::Collection;
use crate::layout::{HEAD_BYTES, prefix_span, record_key};
use crate::number::parse_integer;
use crate::stored::{Body, Stored};
use crate::types::{hash, list, set, sorted_set, stream};
use crate::{Context, Direction, Error, Kind, Reply, Result};

/// The longest string that Redis calls `embstr`.
const EMBEDDED_BYTES_MAX: usize = 44;
/// The default SAMPLES, as in Redis.
const SAMPLE_COUNT: u64 = 5;

const NO_IDLE_TIME: &str = "ERR idle time is not tracked: Kelp stores no access times";
const NESTED_FREQUENCY: &str =
    "ERR access frequency is known only on the Redis port, outside scripts and transactions";

pub(super) fn encoding(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let Some(value) = context.lookup_stored(&arguments[2])? else {
        return Ok(Reply::Null);
    };
    let Some(value) = value.whole() else {
        return Ok(Reply::bulk("raw"));
    };
    let collection = || Collection::decode(context, &arguments[2], value.clone());
    Ok(Reply::bulk(match value.kind {
        Kind::String if parse_integer(&value.body).is_some() => "int",
        Kind::String if value.body.len() <= EMBEDDED_BYTES_MAX => "embstr",
        Kind::String => "raw",
        Kind::Hash => hash::encoding(&collection()?),
        Kind::List => list::encoding(&collection()?),
        Kind::Set => set::encoding(&collection()?),
        Kind::SortedSet => sorted_set::encoding(&collection()?),
        Kind::Stream => stream::encoding(&collection()?),
    }))
}

pub(super) fn refcount(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    Ok(context
        .lookup_stored(&arguments[2])?
        .map_or(Reply::Null, |_| Reply::Integer(1)))
}

/// FREQ and IDLETIME. The Redis port replaces the 0 of FREQ by what its samples show.
pub(super) fn access(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    if context.lookup_stored(&arguments[2])?.is_none() {
        return Ok(Reply::Null);
    }
    let is_lfu = context.environment.settings.policy().ends_with("lfu");
    // A read view has no settings, and its reply is not replicated.
    let is_view = !context.environment.is_replicated;
    let is_exact = is_view || context.rules.refuses_unknown_key_usage();
    let reason = match (is(&arguments[1], "freq"), is_lfu) {
        (true, _) if is_exact && context.is_nested && (is_lfu || is_view) => {
            return Err(Error::of(NESTED_FREQUENCY));
        }
        (true, false) => "not selected, access frequency",
        (false, true) => "selected, idle time",
        (false, false) if is_exact => return Err(Error::of(NO_IDLE_TIME)),
        _ => return Ok(Reply::Integer(0)),
    };
    Err(Error::new(format!(
        "ERR An LFU maxmemory policy is {reason} not tracked. Please note that when switching \
         between policies at runtime LRU and LFU data will take some time to adjust."
    )))
}

/// The bytes of keys and values before compression. SAMPLES 0 reads all rows.
pub(super) fn usage(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let (key, mut samples) = (&arguments[2], SAMPLE_COUNT);
    for option in arguments[3..].chunks(2) {
        samples = match option {
            [word, count] if is(word, "samples") => u64::try_from(integer(count)?).ok(),
            _ => None,
        }
        .ok_or_else(Error::syntax)?;
    }
    let Some(value) = context.lookup_stored(key)? else {
        return Ok(Reply::Null);
    };
    let mut bytes = 0;
    if let Some(sampled) = sample_pages(context, key, &value, samples)? {
        bytes = sampled;
    } else if let Some((prefix, count)) = value.rows(context.database, key)? {
        let row_count = if value.kind == Kind::SortedSet {
            2 * count
        } else {
            count
        };
        for (seen, row) in (1..).zip(context.scan(prefix_span(prefix), Direction::Forward)) {
            let (key, value) = row?;
            bytes += (key.len() + value.len()) as u64;
            if seen == samples {
                bytes = bytes.saturating_mul(row_count.max(seen)) / seen;
                break;
            }
        }
    }
    let body_bytes = match &value.body {
        Body::Whole(body) => body.len(),
        Body::Segments(segments) => segments.encode().len(),
    };
    let record_bytes = record_key(context.database, key).len() + HEAD_BYTES + body_bytes;
    Ok(Reply::count(bytes.saturating_add(record_bytes as u64)))
}

/// Estimates the rows of a collection with pages from its first members. A page says little about the
/// others, because it may hold one member or a hundred.
fn sample_pages(
    context: &Context<'_>,
    key: &Bytes,
    stored: &Stored,
    samples: u64,
) -> Result<Option<u64>> {
    /// What an entry has besides name and value: its end, the length of its key, and a hash.
    const ENTRY_BYTES: usize = 10;
    let is_sampled = samples > 0 && context.rules.samples_memory_usage();
    let Some(value) = stored
        .whole()
        .filter(|value| is_sampled && value.kind != Kind::String)
    else {
        return Ok(None);
    };
    let collection = Collection::decode(context, key, value.clone())?;
    if collection.tree().is_none() {
        return Ok(None);
    }
    if value.kind == Kind::List {
        let seen = samples.min(collection.count);
        let items = list::read_range(context, &collection, 0..seen)?;
        let bytes: usize = items.iter().map(|item| ENTRY_BYTES + item.len()).sum();
        return Ok((bytes as u64)
            .saturating_mul(collection.count)
            .checked_div(seen));
    }
    let (mut bytes, mut seen) = (0, 0);
    for (_, row) in (0..samples).zip(collection.members(context)) {
        let (name, stored) = row?;
        bytes += (ENTRY_BYTES + name.len() + stored.len()) as u64;
        if value.kind == Kind::SortedSet {
            bytes += (collection.member_key(&name).len() + stored.len()) as u64;
        }
        seen += 1;
    }
    Ok(bytes.saturating_mul(collection.count).checked_div(seen))
}
