//! SET and the other commands that replace or remove a whole string, or change its TTL.

use bytes::Bytes;

use super::digest_of;
use crate::arguments::is;
use crate::keys::expiry::{TimeForm, change_deadline};
use crate::keys::{del, delete};
use crate::number::parse_integer;
use crate::opcode::{KeyWrite, Ttl};
use crate::own::parse_revision;
use crate::segments::Text;
use crate::stored::Stored;
use crate::{Class, Context, Deadline, Error, Kind, Reply, Result};

pub(super) fn set(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let options = Options::of_set(slices(&arguments[3..]))?;
    if options.compares_revision() && !context.rules.has_revision_commands() {
        return Err(Error::syntax());
    }
    options.store(context, arguments, &arguments[2])
}

fn delex_compares_revision(arguments: &[Bytes]) -> bool {
    matches!(arguments, [_, _, word, _] if Condition::named(word) == Some(Condition::Revision))
}

pub(super) fn setex(
    context: &mut Context<'_>,
    arguments: &[Bytes],
    form: TimeForm,
) -> Result<Reply> {
    Options::timed(form, &arguments[2]).store(context, arguments, &arguments[3])
}

pub(super) fn getset(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let options = Options {
        returns_old: true,
        ..Options::default()
    };
    options.store(context, arguments, &arguments[2])
}

pub(super) fn mset(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    for [key, text] in pairs(context, arguments, "mset")? {
        let old = context.lookup_stored(key)?;
        context.set_string(key, old.as_ref(), text, None)?;
        context.notify(Class::String, "set", key);
    }
    Ok(Reply::ok())
}

pub(super) fn msetnx(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    for [key, _] in pairs(context, arguments, "msetnx")? {
        if context.lookup_stored(key)?.is_some() {
            return Ok(Reply::Integer(0));
        }
    }
    mset(context, arguments).map(|_| Reply::Integer(1))
}

pub(super) fn msetex(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let (pairs, words) = counted_pairs(arguments)?;
    let mut options = Options::of_set(slices(words))?;
    let must_exist = match options.condition.take() {
        _ if options.returns_old => return Err(Error::syntax()),
        None => None,
        Some((Condition::Exists(wanted), _)) => Some(wanted),
        Some(_) => return Err(Error::syntax()),
    };
    options.deadline(context, &arguments[0])?;
    for [key, text] in pairs {
        context.check_string_length(text.len() as u64)?;
        if let Some(wanted) = must_exist
            && context.lookup_stored(key)?.is_some() != wanted
        {
            return Ok(Reply::Integer(0));
        }
    }
    for [key, text] in pairs {
        options.store(context, &[arguments[0].clone(), key.clone()], text)?;
    }
    Ok(Reply::Integer(1))
}

/// The positions of the keys of MSETEX.
pub(super) fn msetex_keys(arguments: &[Bytes]) -> Vec<usize> {
    let count = counted_pairs(arguments).map_or(0, |(pairs, _)| pairs.len());
    (2..).step_by(2).take(count).collect()
}

/// The keys and values of MSETEX, and its options.
fn counted_pairs(arguments: &[Bytes]) -> Result<(&[[Bytes; 2]], &[Bytes])> {
    let count = arguments.get(1).and_then(|count| parse_integer(count));
    let count = count
        .filter(|count| (1..=i32::MAX.into()).contains(count))
        .and_then(|count| usize::try_from(2 * count).ok())
        .ok_or(Error::of("ERR invalid numkeys value"))?;
    let (pairs, options) = arguments[2..]
        .split_at_checked(count)
        .ok_or(Error::of("ERR wrong number of key-value pairs"))?;
    Ok((pairs.as_chunks().0, options))
}

pub(super) fn delifeq(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let text = Text::open(context, &arguments[1])?;
    let is_equal = text.equals(context, &arguments[2])?;
    if let Some(value) = text.stored.filter(|_| is_equal) {
        delete(context, &arguments[1], &value)?;
    }
    Ok(Reply::count(is_equal))
}

pub(super) fn getdel(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let text = Text::open(context, &arguments[1])?;
    let reply = Reply::optional(text.whole(context)?);
    if let Some(value) = &text.stored {
        delete(context, &arguments[1], value)?;
    }
    Ok(reply)
}

pub(super) fn getex(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let options = Options::parse(slices(&arguments[2..]), "persist")?;
    if options.condition.is_some() || options.returns_old {
        return Err(Error::syntax());
    }
    let text = Text::open(context, &arguments[1])?;
    let reply = Reply::optional(text.whole(context)?);
    if let Some(value) = &text.stored {
        let deadline = options.deadline(context, &arguments[0])?;
        if deadline.is_some() || (options.has_ttl_word && value.deadline.is_some()) {
            change_deadline(context, &arguments[1], value, deadline)?;
        }
    }
    Ok(reply)
}

pub(super) fn delex(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let (key, word, operand) = match arguments {
        [_, _] => return del(context, arguments),
        [_, key, word, operand] => (key, word, operand),
        _ => return Err(Error::arity("delex")),
    };
    if delex_compares_revision(arguments) && context.rules.has_revision_commands() {
        return delete_at_revision(context, key, parse_revision(operand)?);
    }
    let Some(value) = context.lookup_stored(key)? else {
        return Ok(Reply::Integer(0));
    };
    if value.kind != Kind::String {
        return Err(Error::of(
            "ERR Key should be of string type if conditions are specified",
        ));
    }
    let condition = Condition::named(word)
        .filter(|condition| matches!(condition, Condition::Equals(_) | Condition::DigestEquals(_)))
        .ok_or(Error::of(
            "ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE",
        ))?;
    let holds = condition.holds(context, key, Some(&value), operand)?;
    if holds {
        delete(context, key, &value)?;
    }
    Ok(Reply::count(holds))
}

fn delete_at_revision(context: &mut Context<'_>, key: &[u8], revision: u64) -> Result<Reply> {
    let found = context.lookup_stored(key)?;
    let Some(value) = found.filter(|value| value.revision == revision) else {
        return Ok(Reply::Integer(0));
    };
    delete(context, key, &value).map(|()| Reply::Integer(1))
}

/// The keys and values of MSET, all of which fit.
fn pairs<'a>(
    context: &Context<'_>,
    arguments: &'a [Bytes],
    command: &str,
) -> Result<&'a [[Bytes; 2]]> {
    let (pairs, []) = arguments[1..].as_chunks() else {
        return Err(Error::arity(command));
    };
    for [_, text] in pairs {
        context.check_string_length(text.len() as u64)?;
    }
    Ok(pairs)
}

fn slices(words: &[Bytes]) -> impl Iterator<Item = &[u8]> {
    words.iter().map(AsRef::as_ref)
}

/// The options of SET, MSETEX and GETEX.
#[derive(Default)]
pub(crate) struct Options<'a> {
    condition: Option<(Condition, &'a [u8])>,
    time: Option<(TimeForm, &'a [u8])>,
    /// KEEPTTL for SET, PERSIST for GETEX.
    has_ttl_word: bool,
    returns_old: bool,
}

impl<'a> Options<'a> {
    #[inline]
    pub(crate) fn of_set(words: impl Iterator<Item = &'a [u8]>) -> Result<Self> {
        Self::parse(words, "keepttl")
    }

    #[inline]
    fn parse(mut rest: impl Iterator<Item = &'a [u8]>, ttl_word: &str) -> Result<Self> {
        let mut options = Self::default();
        while let Some(word) = rest.next() {
            if let Some(form) = TimeForm::named(word) {
                let time = rest.next().ok_or_else(Error::syntax)?;
                choose(&mut options.time, form, time)?;
            } else if let Some(condition) = Condition::named(word) {
                let operand: &[u8] = if condition.has_operand() {
                    rest.next().ok_or_else(Error::syntax)?
                } else {
                    &[]
                };
                choose(&mut options.condition, condition, operand)?;
            } else if is(word, "get") {
                options.returns_old = true;
            } else if is(word, ttl_word) {
                options.has_ttl_word = true;
            } else {
                return Err(Error::syntax());
            }
        }
        if options.has_ttl_word && options.time.is_some() {
            return Err(Error::syntax());
        }
        Ok(options)
    }

    fn compares_revision(&self) -> bool {
        matches!(self.condition, Some((Condition::Revision, _)))
    }

    pub(crate) fn timed(form: TimeForm, time: &'a [u8]) -> Self {
        Self {
            time: Some((form, time)),
            ..Self::default()
        }
    }

    /// The SET of `value` with these options, if its opcode can express them.
    #[inline]
    pub(crate) fn as_write(&self, value: &'a [u8]) -> Option<KeyWrite<'a>> {
        let must_exist = match self.condition {
            _ if self.returns_old => return None,
            None => None,
            Some((Condition::Exists(wanted), _)) => Some(wanted),
            Some(_) => return None,
        };
        let ttl = match self.time {
            Some((form, time)) => Ttl::of(form, parse_integer(time)?)?,
            None if self.has_ttl_word => Ttl::Keep,
            None => Ttl::Never,
        };
        Some(KeyWrite::Put {
            value,
            ttl,
            must_exist,
        })
    }

    fn deadline(&self, context: &Context<'_>, command: &[u8]) -> Result<Option<Deadline>> {
        self.time
            .map(|(form, time)| form.deadline(context, command, time, 1))
            .transpose()
    }

    fn store(&self, context: &mut Context<'_>, arguments: &[Bytes], text: &[u8]) -> Result<Reply> {
        let (key, deadline) = (&arguments[1], self.deadline(context, &arguments[0])?);
        let old = context.lookup_stored(key)?;
        let old_text = if self.returns_old {
            Text::of(key, old.clone())?.whole(context)?
        } else {
            None
        };
        let holds = self.condition.map_or(Ok(true), |(condition, operand)| {
            condition.holds(context, key, old.as_ref(), operand)
        })?;
        let is_past = context.has_expired(deadline) && context.rules.notifies_past_deadlines();
        // As in Redis 8, SET then only deletes, and MSETEX writes a key that expires.
        if holds && is_past && !is(&arguments[0], "msetex") {
            context.check_string_length(text.len() as u64)?;
            context.check_key_length(key)?;
            if let Some(old) = &old {
                delete(context, key, old)?;
            }
        } else if holds {
            let old_deadline = old.as_ref().and_then(|old| old.deadline);
            let kept = old_deadline.filter(|_| self.has_ttl_word);
            context.set_string(key, old.as_ref(), text, deadline.or(kept))?;
            if is_past && old.is_none() {
                context.notify(Class::New, "new", key);
            }
            context.notify(Class::String, "set", key);
            if let Some(deadline) = deadline {
                context.notify(Class::Generic, "expire", key);
                if context.has_passed(deadline) {
                    context.notify(Class::Expired, "expired", key);
                }
            }
        }
        Ok(match (self.returns_old, holds) {
            (true, _) => Reply::optional(old_text),
            (false, true) => Reply::ok(),
            (false, false) => Reply::Null,
        })
    }
}

/// Takes one of several options that exclude each other. The same option may be repeated.
fn choose<'a, T: Copy + PartialEq>(
    chosen: &mut Option<(T, &'a [u8])>,
    option: T,
    operand: &'a [u8],
) -> Result<()> {
    match chosen.replace((option, operand)) {
        Some((earlier, _)) if earlier != option => Err(Error::syntax()),
        _ => Ok(()),
    }
}

/// A test of the current value, with the result that it must have.
#[derive(Clone, Copy, PartialEq)]
enum Condition {
    Exists(bool),
    Equals(bool),
    DigestEquals(bool),
    /// An absent key has revision 0.
    Revision,
}

impl Condition {
    fn named(word: &[u8]) -> Option<Self> {
        let conditions = [
            ("xx", Self::Exists(true)),
            ("nx", Self::Exists(false)),
            ("ifeq", Self::Equals(true)),
            ("ifne", Self::Equals(false)),
            ("ifdeq", Self::DigestEquals(true)),
            ("ifdne", Self::DigestEquals(false)),
            ("ifrev", Self::Revision),
        ];
        conditions
            .into_iter()
            .find_map(|(name, condition)| is(word, name).then_some(condition))
    }

    fn has_operand(self) -> bool {
        !matches!(self, Self::Exists(_))
    }

    fn holds(
        self,
        context: &Context<'_>,
        key: &[u8],
        found: Option<&Stored>,
        operand: &[u8],
    ) -> Result<bool> {
        let (Self::Exists(wanted) | Self::Equals(wanted) | Self::DigestEquals(wanted)) = self
        else {
            return Ok(found.map_or(0, |value| value.revision) == parse_revision(operand)?);
        };
        let Some(value) = found else {
            return Ok(!wanted);
        };
        match (self, Text::of(key, Some(value.clone()))) {
            (Self::Exists(_), _) => Ok(wanted),
            (_, Err(error)) => Err(error),
            (Self::Equals(_), Ok(text)) => Ok(text.equals(context, operand)? == wanted),
            _ if operand.len() != 16 => {
                Err(Error::of("ERR must be exactly 16 hexadecimal characters"))
            }
            (_, Ok(text)) => {
                let digest = digest_of(&text.read(context, 0..text.length())?);
                Ok(digest.eq_ignore_ascii_case(operand) == wanted)
            }
        }
    }
}
