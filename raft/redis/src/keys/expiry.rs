//! The deadlines of keys: EXPIRE, TTL and their variants.

use bytes::Bytes;

use super::delete;
use crate::arguments::{integer, is, keyword, shown};
use crate::segments::{Editor, Text};
use crate::stored::{Body, Stored};
use crate::{Class, Context, Deadline, Error, Reply, Result};

/// How an argument or a reply states a deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimeForm {
    Seconds,
    Millis,
    UnixSeconds,
    UnixMillis,
}

impl TimeForm {
    /// The form that an option of SET names.
    pub(crate) fn named(word: &[u8]) -> Option<Self> {
        let forms = [
            ("ex", Self::Seconds),
            ("px", Self::Millis),
            ("exat", Self::UnixSeconds),
            ("pxat", Self::UnixMillis),
        ];
        forms
            .into_iter()
            .find_map(|(name, form)| is(word, name).then_some(form))
    }

    /// The time in milliseconds; `None` if that overflows.
    pub(crate) fn millis(self, time: i64) -> Option<i64> {
        time.checked_mul(self.unit_millis().into())
    }

    /// Reads a time of at least `least`, whose date in Unix milliseconds fits an `i64`.
    pub(crate) fn deadline(
        self,
        context: &Context<'_>,
        command: &[u8],
        time: &[u8],
        least: i64,
    ) -> Result<Deadline> {
        let (time, origin) = (integer(time)?, self.origin(context));
        let millis = self
            .millis(time)
            .filter(|millis| time >= least && millis.checked_add_unsigned(origin).is_some())
            .ok_or_else(|| Error::invalid_expire_time(command))?;
        Ok(match (self, u64::try_from(millis)) {
            (_, Err(_) | Ok(0)) => Deadline::Date(0),
            (Self::Seconds | Self::Millis, Ok(millis)) => {
                Deadline::Clock(context.environment.asked_at.saturating_add(millis))
            }
            (_, Ok(date)) => Deadline::Date(date),
        })
    }

    pub(crate) fn unit_millis(self) -> u32 {
        match self {
            Self::Seconds | Self::UnixSeconds => 1_000,
            Self::Millis | Self::UnixMillis => 1,
        }
    }

    /// The Unix milliseconds from which it counts.
    pub(crate) fn origin(self, context: &Context<'_>) -> u64 {
        match self {
            Self::Seconds | Self::Millis => context.unix_millis(),
            Self::UnixSeconds | Self::UnixMillis => 0,
        }
    }
}

/// Sets or removes the deadline of a key, with a notification. One in the past removes the key.
pub(crate) fn change_deadline(
    context: &mut Context<'_>,
    key: &[u8],
    value: &Stored,
    deadline: Option<Deadline>,
) -> Result<()> {
    let event = match deadline {
        Some(deadline) if context.has_passed(deadline) => return delete(context, key, value),
        Some(_) => "expire",
        None => "persist",
    };
    // The first deadline leaves a string whole: that one usually follows SET, and GET follows it.
    let text = Text::of(key, Some(value.clone())).ok();
    let text = text.filter(|text| value.deadline.is_some() && text.needs_segments(context, 0));
    match (text, &value.body) {
        (Some(text), _) => Editor::new(text).save_with(context, deadline)?,
        (None, Body::Segments(segments)) => {
            context.write_segments(key, Some(value), *segments, deadline)?;
        }
        (None, Body::Whole(body)) => {
            context.write_record(key, Some(&value.head()), value.kind, body, deadline)?;
        }
    }
    context.notify(Class::Generic, event, key);
    Ok(())
}

pub(super) fn expire(
    context: &mut Context<'_>,
    arguments: &[Bytes],
    form: TimeForm,
) -> Result<Reply> {
    let [mut if_none, mut if_any, mut if_later, mut if_earlier] = [false; 4];
    for word in &arguments[3..] {
        match &keyword(word)[..] {
            b"nx" => if_none = true,
            b"xx" => if_any = true,
            b"gt" => if_later = true,
            b"lt" => if_earlier = true,
            _ => {
                return Err(Error::new(format!(
                    "ERR Unsupported option {}",
                    shown(word)
                )));
            }
        }
    }
    if if_none && (if_any || if_later || if_earlier) {
        return Err(Error::of(
            "ERR NX and XX, GT or LT options at the same time are not compatible",
        ));
    }
    if if_later && if_earlier {
        return Err(Error::of(
            "ERR GT and LT options at the same time are not compatible",
        ));
    }
    let (command, key) = (&arguments[0], &arguments[1]);
    let deadline = form.deadline(context, command, &arguments[2], i64::MIN)?;
    let Some(value) = context.lookup_stored(key)? else {
        return Ok(Reply::Integer(0));
    };
    let new = context.unix_of(deadline);
    let is_refused = match value.deadline.map(|old| context.unix_of(old)) {
        None => if_any || if_later,
        Some(old) => if_none || (if_later && new <= old) || (if_earlier && new >= old),
    };
    if !is_refused {
        change_deadline(context, key, &value, Some(deadline))?;
    }
    Ok(Reply::count(!is_refused))
}

pub(super) fn ttl(context: &mut Context<'_>, arguments: &[Bytes], form: TimeForm) -> Result<Reply> {
    let deadline = match context
        .lookup_stored(&arguments[1])?
        .map(|value| value.deadline)
    {
        None => return Ok(Reply::Integer(-2)),
        Some(None) => return Ok(Reply::Integer(-1)),
        Some(Some(deadline)) => context.unix_of(deadline),
    };
    let millis = deadline.saturating_sub(form.origin(context));
    let unit = u64::from(form.unit_millis());
    Ok(Reply::count(millis.saturating_add(unit / 2) / unit))
}

pub(super) fn persist(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let found = context
        .lookup_stored(&arguments[1])?
        .filter(|value| value.deadline.is_some());
    if let Some(value) = &found {
        change_deadline(context, &arguments[1], value, None)?;
    }
    Ok(Reply::count(found.is_some()))
}
