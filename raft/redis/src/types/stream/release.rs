//! XNACK, which takes pending entries from their consumers so that others can claim them at once.

use bytes::Bytes;

use super::delivery::{DELIVERY_COUNT_MAX, Delivery};
use super::group::Group;
use super::unsigned;
use crate::arguments::{at_least, keyword, next_many, shown};
use crate::{Context, Error, Reply, Result, StreamId};

pub(super) fn xnack(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let (stream, mut group) = Group::with_stream(context, &arguments[1], &arguments[2], "")?;
    let new_count: fn(u64) -> u64 = match &keyword(&arguments[3])[..] {
        b"silent" => |count| count.saturating_sub(1),
        b"fail" => |count| count,
        b"fatal" => |_| DELIVERY_COUNT_MAX,
        _ => return Err(Error::of("ERR mode must be SILENT, FAIL, or FATAL")),
    };
    let options = Options::parse(&arguments[4..])?;
    let mut released = 0;
    for id in StreamId::parse_all(options.ids)? {
        let old = group.delivery(context, id)?;
        if old.is_some() || (options.is_forced && stream.entries.get(context, id)?.is_some()) {
            let count = new_count(old.as_ref().map_or(0, |old| old.count));
            let new = Delivery::released(id, options.count.unwrap_or(count));
            group.assign(context, old.as_ref(), &new)?;
            released += 1;
        }
    }
    group.save(context)?;
    Ok(Reply::Integer(released))
}

#[derive(Default)]
struct Options<'a> {
    ids: &'a [Bytes],
    /// The delivery count, if the client sets it.
    count: Option<u64>,
    /// Whether an entry that is not pending becomes so.
    is_forced: bool,
}

impl<'a> Options<'a> {
    fn parse(words: &'a [Bytes]) -> Result<Self> {
        let (mut options, mut rest) = (Self::default(), words.iter());
        while let Some(word) = rest.next() {
            let unknown = || Error::new(format!("ERR Unrecognized XNACK option '{}'", shown(word)));
            match &keyword(word)[..] {
                b"force" => options.is_forced = true,
                b"retrycount" => {
                    let count = rest.next().ok_or_else(unknown)?;
                    let negative = "ERR Invalid RETRYCOUNT value, must be >= 0";
                    options.count = Some(unsigned(count, negative)?);
                }
                b"ids" => {
                    let count = rest.next().ok_or_else(unknown)?;
                    let count = at_least(count, 1, "ERR numids must be a positive integer")?;
                    options.ids = next_many(&mut rest, count)
                        .ok_or(Error::of("ERR number of IDs doesn't match numids"))?;
                }
                _ => return Err(unknown()),
            }
        }
        if options.ids.is_empty() {
            return Err(Error::of("ERR syntax error, expected IDS keyword"));
        }
        Ok(options)
    }
}
