//! XADD and XSETID, which set the last id of a stream.

use bytes::Bytes;

use super::idempotence::{Producers, Request};
use super::record::Stream;
use super::trim::Trim;
use super::unsigned;
use crate::arguments::is;
use crate::{Class, Context, Error, Reply, Result, Rules, StreamId};

pub(super) fn xadd(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let key = &arguments[1];
    let (options, rest) = Options::parse(arguments, context.rules)?;
    let (new_id, fields) = match rest {
        [id, fields @ ..] => (NewId::parse(id)?, fields),
        none => (NewId::Automatic, none),
    };
    if options.idempotence.is_some() && !matches!(new_id, NewId::Automatic) {
        return Err(Error::of(
            "ERR syntax error, IDMP/IDMPAUTO can be used only with auto-generated IDs",
        ));
    }
    options.trim.validate(false)?;
    if fields.is_empty() || !fields.len().is_multiple_of(2) {
        return Err(Error::arity("xadd"));
    }
    if matches!(new_id, NewId::Exact(StreamId::MIN)) {
        return Err(Error::of(
            "ERR The ID specified in XADD must be greater than 0-0",
        ));
    }
    let Some(mut stream) = Stream::open_or_new(context, key, !options.needs_stream)? else {
        return Ok(Reply::Null);
    };
    let id = new_id.after(stream.last_id, context.unix_millis());
    if let Some(request) = options.idempotence {
        let message = request.message(context, fields)?;
        let mut producers = Producers::open(context, &stream)?;
        if let Some(earlier) = producers.entry_of(context, &message)? {
            producers.count_duplicate(context)?;
            return Ok(earlier.reply());
        }
        producers.remember(context, &message, id.clone()?)?;
    }
    let id = id?;
    stream.append(context, id, fields)?;
    let trimmed = options.trim.apply(context, &mut stream)?;
    stream.save(context, "xadd")?;
    if trimmed > 0 {
        context.notify(Class::Stream, "xtrim", key);
    }
    Ok(id.reply())
}

/// Whether an XADD has the option IDMP or IDMPAUTO.
pub(super) fn is_idempotent(arguments: &[Bytes]) -> bool {
    Options::parse(arguments, Rules::NEWEST).is_ok_and(|(options, _)| options.idempotence.is_some())
}

/// The options of XADD.
#[derive(Default)]
struct Options<'a> {
    trim: Trim,
    /// NOMKSTREAM.
    needs_stream: bool,
    idempotence: Option<Request<'a>>,
}

impl<'a> Options<'a> {
    /// Reads those that `rules` allow, and returns the arguments after them.
    fn parse(arguments: &'a [Bytes], rules: Rules) -> Result<(Self, &'a [Bytes])> {
        let (mut options, mut rest) = (Self::default(), &arguments[2..]);
        loop {
            rest = options
                .trim
                .take_options(rest, rules.has_reference_policies())?;
            let (producer, id, tail) = match rest {
                [word, tail @ ..] if is(word, "nomkstream") => {
                    (options.needs_stream, rest) = (true, tail);
                    continue;
                }
                _ if !rules.has_stream_producers() => return Ok((options, rest)),
                [word, producer, tail @ ..] if is(word, "idmpauto") => (producer, None, tail),
                [word, producer, id, tail @ ..] if is(word, "idmp") => (producer, Some(id), tail),
                _ => return Ok((options, rest)),
            };
            let problem = match id {
                _ if options.idempotence.is_some() => "IDMP/IDMPAUTO specified multiple times",
                None if producer.is_empty() => "IDMPAUTO requires a non-empty producer ID",
                Some(_) if producer.is_empty() => "IDMP requires a non-empty producer ID",
                Some(id) if id.is_empty() => "IDMP requires a non-empty idempotent ID",
                _ => {
                    (options.idempotence, rest) = (Some(Request { producer, id }), tail);
                    continue;
                }
            };
            return Err(Error::new(format!("ERR syntax error, {problem}")));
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
