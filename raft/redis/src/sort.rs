//! SORT and `SORT_RO`. ALPHA compares bytes, as Redis does in the C locale.

use std::ops::Range;

use bytes::Bytes;

use crate::arguments::{integer, is, keyword, next};
use crate::collection::Collection;
use crate::context::ROW_WORK;
use crate::layout::join;
use crate::number::parse_float;
use crate::table::{self, commands};
use crate::types::{hash, list, set, sorted_set};
use crate::{Context, Error, Kind, Reply, Result};

/// The work of one comparison, and the compared bytes that add a unit to it.
const COMPARISON_WORK: usize = 8;
const COMPARED_BYTES_PER_WORK: usize = 16;

commands! {
    Generic:
    "sort" -2 [Write DenyOom Dangerous; ReadsByPattern CollectsReads] Found(key_positions): Read Write, LogIfStoring => sort, "1.0.0"
        "Returns or stores the elements of a collection in order." { forbidden_with: &["list", "set", "sortedset"] };
    "sort_ro" -2 [ReadOnly Dangerous; ReadsByPattern] OneKey: Read, View => sort, "7.0.0"
        "SORT without STORE." { forbidden_with: &["list", "set", "sortedset"] };
}

fn sort(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let options = Options::parse(arguments)?;
    let elements = match context
        .lookup_stored(&arguments[1])?
        .map(|found| found.whole())
    {
        None => Vec::new(),
        Some(Some(value)) if matches!(value.kind, Kind::List | Kind::Set | Kind::SortedSet) => {
            let collection = Collection::decode(context, &arguments[1], value)?;
            options.select(context, &collection)?
        }
        Some(_) => return Err(Error::wrong_type()),
    };
    context
        .charge((ROW_WORK * elements.len() as u64).saturating_mul(options.outputs.len() as u64))?;
    let mut results = Vec::new();
    for element in &elements {
        for pattern in &options.outputs {
            results.push(pattern.resolve(context, element)?);
        }
    }
    let Some(key) = options.destination else {
        return Ok(Reply::array(results.into_iter().map(Reply::optional)));
    };
    let mut stored = Collection::replacing(context, key, Kind::List)?;
    let items = results.into_iter().map(Option::unwrap_or_default);
    list::fill(context, &mut stored, items.collect())?;
    stored.save_result(context, "sortstore")
}

/// The text before the star of each BY or GET that reads keys. An invalid call has none.
pub(crate) fn pattern_prefixes(arguments: &[Bytes]) -> Vec<&[u8]> {
    let options = Options::parse(arguments).unwrap_or_default();
    let patterns = std::iter::once(options.weights).chain(options.outputs);
    let prefixes = patterns.filter_map(|pattern| match pattern {
        Pattern::Key { before, .. } => Some(before),
        Pattern::Element | Pattern::Nothing => None,
    });
    prefixes.collect()
}

/// The source, and the last STORE.
fn key_positions(arguments: &[Bytes]) -> Vec<usize> {
    let (mut positions, mut at) = (vec![1], 2);
    while at + 1 < arguments.len() {
        at += match &keyword(&arguments[at])[..] {
            b"limit" => 3,
            b"by" | b"get" => 2,
            b"store" => {
                positions = vec![1, at + 1];
                2
            }
            _ => 1,
        };
    }
    positions
}

#[derive(Default)]
struct Options<'a> {
    /// BY. With `Pattern::Nothing`, the elements keep their order.
    weights: Pattern<'a>,
    /// GET; never empty.
    outputs: Vec<Pattern<'a>>,
    offset: usize,
    count: Option<usize>,
    is_descending: bool,
    is_alphabetic: bool,
    destination: Option<&'a Bytes>,
}

impl<'a> Options<'a> {
    fn parse(arguments: &'a [Bytes]) -> Result<Self> {
        let (mut options, mut rest) = (Self::default(), arguments[2..].iter());
        while let Some(word) = rest.next() {
            match &keyword(word)[..] {
                b"asc" => options.is_descending = false,
                b"desc" => options.is_descending = true,
                b"alpha" => options.is_alphabetic = true,
                b"limit" => {
                    let (offset, count) = (next(&mut rest)?, next(&mut rest)?);
                    options.offset = usize::try_from(integer(offset)?.max(0)).unwrap_or(usize::MAX);
                    options.count = usize::try_from(integer(count)?).ok();
                }
                b"by" => {
                    options.weights = match (options.weights, Pattern::parse(next(&mut rest)?)) {
                        (Pattern::Nothing, _) | (_, Pattern::Element) => Pattern::Nothing,
                        (_, pattern) => pattern,
                    };
                }
                b"get" => options.outputs.push(Pattern::parse(next(&mut rest)?)),
                b"store" if is(&arguments[0], "sort") => {
                    options.destination = Some(next(&mut rest)?);
                }
                _ => return Err(Error::syntax()),
            }
        }
        if options.outputs.is_empty() {
            options.outputs.push(Pattern::Element);
        }
        Ok(options)
    }

    /// The elements within LIMIT, in order.
    fn select(&self, context: &mut Context<'_>, collection: &Collection) -> Result<Vec<Bytes>> {
        let length = usize::try_from(collection.count).map_err(|_| Error::OverBudget)?;
        if self.destination.is_some() {
            let count = self.window(length).len().saturating_mul(self.outputs.len());
            list::require_pushes(context, count)?;
        }
        let keeps_order = matches!(self.weights, Pattern::Nothing);
        if keeps_order && collection.kind != Kind::Set {
            return self.select_by_index(context, collection, length);
        }
        context.charge(collection.count.saturating_mul(2 * ROW_WORK))?;
        let mut elements = match collection.kind {
            Kind::List => list::read_all(context, collection)?,
            Kind::Set => set::read_all(context, collection)?,
            _ => sorted_set::read_all(context, collection)?
                .into_iter()
                .map(|(member, _)| member)
                .collect(),
        };
        if !keeps_order {
            elements = self.sorted(context, elements)?;
        } else if self.destination.is_some() || context.is_nested {
            // A set has no order of its own, and Redis promises a repeatable result here.
            let alphabetic = Self {
                is_alphabetic: true,
                is_descending: self.is_descending,
                ..Self::default()
            };
            elements = alphabetic.sorted(context, elements)?;
        }
        Ok(elements.drain(self.window(elements.len())).collect())
    }

    /// Reads only the elements within LIMIT from a list or a sorted set.
    fn select_by_index(
        &self,
        context: &mut Context<'_>,
        collection: &Collection,
        length: usize,
    ) -> Result<Vec<Bytes>> {
        let indexes = match self.window(length) {
            window if window.is_empty() => return Ok(Vec::new()),
            window if self.is_descending => [length - window.end, length - window.start - 1],
            window => [window.start, window.end - 1],
        };
        let [start, stop] = indexes.map(|index| index.to_string().into());
        let name = if collection.kind == Kind::List {
            "lrange"
        } else {
            "zrange"
        };
        let command = [name.into(), collection.key.clone(), start, stop];
        let Reply::Array(mut items) = context.call(table::resolve(&command)?, &command)? else {
            unreachable!("{name} returns an array");
        };
        if self.is_descending {
            items.reverse();
        }
        let elements = items.into_iter().map(|item| match item {
            Reply::Bulk(element) => element,
            _ => unreachable!("{name} returns strings"),
        });
        Ok(elements.collect())
    }

    fn window(&self, length: usize) -> Range<usize> {
        let start = self.offset.min(length);
        start..start + self.count.unwrap_or(length).min(length - start)
    }

    fn sorted(&self, context: &mut Context<'_>, elements: Vec<Bytes>) -> Result<Vec<Bytes>> {
        // The real number of comparisons depends on the standard library, so it is not charged.
        let comparisons = u64::from(elements.len().max(1).ilog2());
        let mut weighted = Vec::with_capacity(elements.len());
        for element in elements {
            let (score, text) = match self.weights.resolve(context, &element)? {
                text if self.is_alphabetic => (0.0, text),
                text => (score_of(&text.unwrap_or_default())?, Some(element.clone())),
            };
            let work =
                COMPARISON_WORK + text.as_ref().map_or(0, Bytes::len) / COMPARED_BYTES_PER_WORK;
            context.charge(comparisons * work as u64)?;
            weighted.push(((score, text), element));
        }
        weighted.sort_by(|(left, _), (right, _)| {
            let order = left.partial_cmp(right).expect("no score is NaN");
            if self.is_descending {
                order.reverse()
            } else {
                order
            }
        });
        Ok(weighted.into_iter().map(|(_, element)| element).collect())
    }
}

/// Reads a weight as a C string: it ends at a zero byte, and may be empty or start with spaces.
fn score_of(text: &[u8]) -> Result<f64> {
    match text.split(|byte| *byte == 0).next() {
        None | Some([]) => Ok(0.0),
        Some(text) => parse_float(text.trim_ascii_start()).ok_or(Error::of(
            "ERR One or more scores can't be converted into double",
        )),
    }
}

/// How BY or GET gets from an element to a value.
#[derive(Clone, Copy, Default)]
enum Pattern<'a> {
    /// `#`
    #[default]
    Element,
    /// A pattern without a star.
    Nothing,
    /// `before*after` or `before*after->field`
    Key {
        before: &'a [u8],
        after: &'a [u8],
        field: Option<&'a [u8]>,
    },
}

impl<'a> Pattern<'a> {
    fn parse(text: &'a [u8]) -> Self {
        let Some(star) = text.iter().position(|byte| *byte == b'*') else {
            return if text == b"#" {
                Self::Element
            } else {
                Self::Nothing
            };
        };
        let rest = &text[star + 1..];
        // An arrow without a field is part of the key.
        let arrow = rest.windows(3).position(|part| part.starts_with(b"->"));
        Self::Key {
            before: &text[..star],
            after: &rest[..arrow.unwrap_or(rest.len())],
            field: arrow.map(|arrow| &rest[arrow + 2..]),
        }
    }

    fn resolve(self, context: &mut Context<'_>, element: &Bytes) -> Result<Option<Bytes>> {
        let (key, field) = match self {
            Self::Element => return Ok(Some(element.clone())),
            Self::Nothing => return Ok(None),
            Self::Key {
                before,
                after,
                field,
            } => (join(&[before, element, after]), field),
        };
        match (context.lookup(&key)?, field) {
            (Some(value), None) if value.kind == Kind::String => Ok(Some(value.body)),
            (Some(value), Some(field)) if value.kind == Kind::Hash => {
                context.charge(field.len() as u64)?;
                hash::field(context, &Collection::decode(context, &key, value)?, field)
            }
            _ => Ok(None),
        }
    }
}

#[cfg(test)]
mod tests;
