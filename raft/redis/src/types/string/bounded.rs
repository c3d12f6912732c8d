//! INCREX: adds to an integer or a floating-point number within bounds, and changes its TTL.

use bytes::Bytes;
use kelp_wire::RespVersion;

use crate::arguments::{keyword, next};
use crate::keys::delete;
use crate::keys::expiry::TimeForm;
use crate::number::long_double::LongDouble;
use crate::number::parse_integer;
use crate::segments::Text;
use crate::{Class, Context, Error, Reply, Result};

pub(super) fn increx(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let options = Options::parse(context, &arguments[2..])?;
    match &options.step {
        None => add(context, arguments, &options, &1_i64),
        Some(Step::Integer(step)) => add(context, arguments, &options, step),
        Some(Step::Float(step)) => add(context, arguments, &options, step),
    }
}

/// Replies with the new value and with what was added.
fn add<N: Number>(
    context: &mut Context<'_>,
    arguments: &[Bytes],
    options: &Options<'_>,
    step: &N,
) -> Result<Reply> {
    let [lowest, highest] = options.bounds::<N>(context)?;
    if options.keeps_old_ttl && options.time.is_none() {
        return Err(Error::of("ERR ENX flag requires an expiration"));
    }
    let deadline =
        |(form, time): (TimeForm, &Bytes)| form.deadline(context, &arguments[0], time, 1);
    let deadline = options.time.map(deadline).transpose()?;
    let key = &arguments[1];
    let text = Text::open(context, key)?;
    if text.is_in_segments() {
        return Err(N::invalid_value());
    }
    let old = N::value(context, text.whole(context)?.as_deref().unwrap_or(b"0"))?;
    let zero = N::value(context, b"0")?;
    let new = match old.plus(context, step)? {
        Some(sum) if !sum.is_below(&lowest) && !highest.is_below(&sum) => sum,
        _ if !options.saturates => return reply(context, &old, &zero),
        Some(sum) if sum.is_below(&lowest) => lowest,
        None if step.is_below(&zero) => lowest,
        _ => highest,
    };
    let reply = reply(context, &new, &new.minus(context, &old)?)?;

    let old_deadline = text.stored.as_ref().and_then(|stored| stored.deadline);
    let deadline = deadline.filter(|_| !options.keeps_old_ttl || old_deadline.is_none());
    if context.has_expired(deadline) {
        if let Some(stored) = &text.stored {
            delete(context, key, stored)?;
        }
        return Ok(reply);
    }
    let (digits, kept) = (
        new.digits(context)?,
        old_deadline.filter(|_| !options.persists),
    );
    context.set_string(key, text.stored.as_ref(), &digits, deadline.or(kept))?;
    context.notify(Class::String, N::EVENT, key);
    if deadline.is_some() {
        context.notify(Class::Generic, "expire", key);
    } else if kept != old_deadline {
        context.notify(Class::Generic, "persist", key);
    }
    Ok(reply)
}

fn reply<N: Number>(context: &Context<'_>, value: &N, added: &N) -> Result<Reply> {
    Ok(Reply::Array(vec![
        value.reply(context)?,
        added.reply(context)?,
    ]))
}

#[derive(Default)]
struct Options<'a> {
    step: Option<Step>,
    /// The step decides their type, and may follow them.
    lowest: Option<&'a Bytes>,
    highest: Option<&'a Bytes>,
    saturates: bool,
    time: Option<(TimeForm, &'a Bytes)>,
    persists: bool,
    /// ENX.
    keeps_old_ttl: bool,
}

enum Step {
    Integer(i64),
    Float(LongDouble),
}

impl<'a> Options<'a> {
    fn parse(context: &Context<'_>, words: &'a [Bytes]) -> Result<Self> {
        let (mut options, mut rest) = (Self::default(), words.iter());
        while let Some(word) = rest.next() {
            let has_ttl_option = options.time.is_some() || options.persists;
            match &keyword(word)[..] {
                b"byint" if options.step.is_none() => {
                    let step = i64::operand(context, "Increment", next(&mut rest)?)?;
                    options.step = Some(Step::Integer(step));
                }
                b"byfloat" if options.step.is_none() => {
                    let step = LongDouble::operand(context, "Increment", next(&mut rest)?)?;
                    if !step.is_finite() {
                        return Err(Error::of("ERR BYFLOAT increment cannot be Infinity"));
                    }
                    options.step = Some(Step::Float(step));
                }
                b"lbound" if options.lowest.is_none() => options.lowest = Some(next(&mut rest)?),
                b"ubound" if options.highest.is_none() => options.highest = Some(next(&mut rest)?),
                b"saturate" if !options.saturates => options.saturates = true,
                b"enx" if !options.keeps_old_ttl && !options.persists => {
                    options.keeps_old_ttl = true;
                }
                b"persist" if !has_ttl_option && !options.keeps_old_ttl => options.persists = true,
                _ => {
                    let form = TimeForm::named(word).filter(|_| !has_ttl_option);
                    options.time = Some((form.ok_or_else(Error::syntax)?, next(&mut rest)?));
                }
            }
        }
        Ok(options)
    }

    fn bounds<N: Number>(&self, context: &Context<'_>) -> Result<[N; 2]> {
        let [mut lowest, mut highest] = N::limits();
        if let Some(text) = self.lowest {
            lowest = N::operand(context, "LBOUND", text)?;
        }
        if let Some(text) = self.highest {
            highest = N::operand(context, "UBOUND", text)?;
        }
        if highest.is_below(&lowest) {
            return Err(Error::of("ERR LBOUND can't be greater than UBOUND"));
        }
        Ok([lowest, highest])
    }
}

/// The arithmetic of BYINT or of BYFLOAT, with its errors.
trait Number: Sized {
    const EVENT: &'static str;

    /// The lowest and the highest finite number.
    fn limits() -> [Self; 2];
    /// Reads the argument that `name` stands for in an error.
    fn operand(context: &Context<'_>, name: &str, text: &[u8]) -> Result<Self>;
    /// Reads the value of the key.
    fn value(context: &Context<'_>, text: &[u8]) -> Result<Self>;
    fn invalid_value() -> Error;
    fn is_below(&self, other: &Self) -> bool;
    /// `None` beyond the limits.
    fn plus(&self, context: &Context<'_>, other: &Self) -> Result<Option<Self>>;
    fn minus(&self, context: &Context<'_>, other: &Self) -> Result<Self>;
    fn digits(&self, context: &Context<'_>) -> Result<Bytes>;
    fn reply(&self, context: &Context<'_>) -> Result<Reply>;
}

impl Number for i64 {
    const EVENT: &'static str = "incrby";

    fn limits() -> [Self; 2] {
        [Self::MIN, Self::MAX]
    }

    fn operand(_: &Context<'_>, name: &str, text: &[u8]) -> Result<Self> {
        parse_integer(text)
            .ok_or_else(|| Error::new(format!("ERR {name} is not an integer or out of range")))
    }

    fn value(_: &Context<'_>, text: &[u8]) -> Result<Self> {
        parse_integer(text).ok_or_else(Self::invalid_value)
    }

    fn invalid_value() -> Error {
        Error::not_integer()
    }

    fn is_below(&self, other: &Self) -> bool {
        self < other
    }

    fn plus(&self, _: &Context<'_>, other: &Self) -> Result<Option<Self>> {
        Ok(self.checked_add(*other))
    }

    fn minus(&self, _: &Context<'_>, other: &Self) -> Result<Self> {
        self.checked_sub(*other)
            .ok_or(Error::of("ERR applied increment would overflow"))
    }

    fn digits(&self, _: &Context<'_>) -> Result<Bytes> {
        Ok(self.to_string().into())
    }

    fn reply(&self, _: &Context<'_>) -> Result<Reply> {
        Ok(Reply::Integer(*self))
    }
}

impl Number for LongDouble {
    const EVENT: &'static str = "incrbyfloat";

    fn limits() -> [Self; 2] {
        [-Self::largest(), Self::largest()]
    }

    fn operand(context: &Context<'_>, name: &str, text: &[u8]) -> Result<Self> {
        Self::parse(context, text)?
            .ok_or_else(|| Error::new(format!("ERR {name} is not a valid float")))
    }

    fn value(context: &Context<'_>, text: &[u8]) -> Result<Self> {
        let value = Self::parse(context, text)?.ok_or_else(Self::invalid_value)?;
        Some(value)
            .filter(Self::is_finite)
            .ok_or(Error::of("ERR value cannot be Infinity"))
    }

    fn invalid_value() -> Error {
        Error::not_float()
    }

    fn is_below(&self, other: &Self) -> bool {
        self.compare(other).is_lt()
    }

    fn plus(&self, context: &Context<'_>, other: &Self) -> Result<Option<Self>> {
        self.sum(context, other)
    }

    fn minus(&self, context: &Context<'_>, other: &Self) -> Result<Self> {
        self.sum(context, &-other.clone())?
            .ok_or(Error::of("ERR applied increment would be Infinity"))
    }

    fn digits(&self, context: &Context<'_>) -> Result<Bytes> {
        self.text(context)
    }

    fn reply(&self, context: &Context<'_>) -> Result<Reply> {
        let text = self.text(context)?;
        Ok(match context.version {
            RespVersion::V2 => Reply::Bulk(text),
            RespVersion::V3 => {
                let number = String::from_utf8_lossy(&text).parse();
                Reply::Double(number.expect("it is a printed number"))
            }
        })
    }
}
