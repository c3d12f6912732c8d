//! XADD and XSETID, which set the last id of a stream.

use bytes::Bytes;

use super::record::Stream;
use super::trim::Trim;
use super::unsigned;
use crate::arguments::is;
use crate::{Class, Context, Error, RELEASE_0_3_FEATURES, Reply, Result, StreamId};

pub(super) fn xadd(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let key = &arguments[1];
    let (trim, may_create, rest) = options(arguments, context.has_features(RELEASE_0_3_FEATURES))?;
    let (new_id, fields) = match rest {
        [id, fields @ ..] => (NewId::parse(id)?, fields),
        none => (NewId::Automatic, none),
    };
    trim.validate(false)?;
    if fields.is_empty() || !fields.len().is_multiple_of(2) {
        return Err(Error::arity("xadd"));
    }
    if matches!(new_id, NewId::Exact(StreamId::MIN)) {
        return Err(Error::of(
            "ERR The ID specified in XADD must be greater than 0-0",
        ));
    }
    let Some(mut stream) = Stream::open_or_new(context, key, may_create)? else {
        return Ok(Reply::Null);
    };
    let id = new_id.after(stream.last_id, context.unix_millis())?;
    stream.append(context, id, fields)?;
    let trimmed = trim.apply(context, &mut stream)?;
    stream.save(context, "xadd")?;
    if trimmed > 0 {
        context.notify(Class::Stream, "xtrim", key);
    }
    Ok(id.reply())
}

/// Whether an XADD or XTRIM has the option KEEPREF, DELREF or ACKED.
pub(super) fn names_policy(arguments: &[Bytes]) -> bool {
    options(arguments, true).is_ok_and(|(trim, ..)| trim.policy.is_some())
}

/// The trimming options of XADD, whether it may create the stream, and the other arguments.
fn options(arguments: &[Bytes], knows_policies: bool) -> Result<(Trim, bool, &[Bytes])> {
    let (mut trim, mut may_create, mut rest) = (Trim::default(), true, &arguments[2..]);
    loop {
        match trim.take_options(rest, knows_policies)? {
            [word, tail @ ..] if is(word, "nomkstream") => (may_create, rest) = (false, tail),
            rest => return Ok((trim, may_create, rest)),
        }
    }
}

pub(super) fn xsetid(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let too_small = |what: &str, than: &str| {
        Err(Error::new(format!(
            "ERR The {what} specified in XSETID is smaller than {than}"
        )))
    };
    let id = StreamId::parse(&arguments[2])?;
    let (mut entries_added, mut max_deleted_id) = (None, StreamId::MIN);
    for option in arguments[3..].chunks(2) {
        match option {
            [name, value] if is(name, "entriesadded") => {
                entries_added = Some(unsigned(value, "ERR entries_added must be positive")?);
            }
            [name, value] if is(name, "maxdeletedid") => max_deleted_id = StreamId::parse(value)?,
            _ => return Err(Error::syntax()),
        }
        if id < max_deleted_id {
            return too_small("ID", "the provided max_deleted_entry_id");
        }
    }
    let mut stream = Stream::open(context, &arguments[1])?.ok_or(Error::no_such_key())?;
    if id < stream.max_deleted_id {
        return too_small("ID", "current max_deleted_entry_id");
    }
    if !stream.entries.page(context, id.above(), 1)?.is_empty() {
        return too_small("ID", "the target stream top item");
    }
    if entries_added.is_some_and(|added| added < stream.entries.count) {
        return too_small("entries_added", "the target stream length");
    }
    stream.last_id = id;
    stream.entries_added = entries_added.unwrap_or(stream.entries_added);
    if max_deleted_id != StreamId::MIN {
        stream.max_deleted_id = max_deleted_id;
    }
    stream.save(context, "xsetid")?;
    Ok(Reply::ok())
}

/// The id argument of XADD.
#[derive(Clone, Copy)]
enum NewId {
    Automatic,
    InMillisecond(u64),
    Exact(StreamId),
}

impl NewId {
    fn parse(text: &[u8]) -> Result<Self> {
        Ok(match text {
            b"*" => Self::Automatic,
            [millis @ .., b'-', b'*'] if !millis.contains(&b'-') => {
                Self::InMillisecond(StreamId::parse(millis)?.millis)
            }
            _ => Self::Exact(StreamId::parse(text)?),
        })
    }

    fn after(self, last: StreamId, now: u64) -> Result<StreamId> {
        let lowest = last.next().ok_or(Error::of(
            "ERR The stream has exhausted the last possible ID, unable to add more items",
        ))?;
        match self {
            Self::Automatic => Ok(lowest.max(StreamId::new(now, 0))),
            Self::InMillisecond(millis) if millis >= lowest.millis => {
                Ok(lowest.max(StreamId::new(millis, 0)))
            }
            Self::Exact(id) if id >= lowest => Ok(id),
            _ => Err(Error::of(
                "ERR The ID specified in XADD is equal or smaller than the target stream top item",
            )),
        }
    }
}
