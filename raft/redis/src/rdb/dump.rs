//! DUMP and RESTORE. RESTORE reads and checks the complete payload before its first write.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::decoder::has_checksum;
use super::element::ELEMENT_BYTES;
use super::version::Version;
use super::{Decoder, Element, RdbError, encode_payload, image, unseal};
use crate::arguments::{integer, keyword, next};
use crate::collection::Collection;
use crate::context::{ROW_WORK, WRITE_WORK};
use crate::keys::{self, expiry::TimeForm};
use crate::stored::Stored;
use crate::types::{hash, list, set, sorted_set, stream};
use crate::{Class, Context, Deadline, Error, Kind, Reply, Result, WORK_MAX};

/// The work of a payload's byte: checksum, decompression and parsing.
const BYTE_WORK: u64 = 8;
/// The work of writing a byte of an element into a payload.
const ENCODED_BYTE_WORK: u64 = 2;
/// The most bytes after decompression. More would exceed any budget.
const DECODED_BYTES_MAX: u64 = WORK_MAX / BYTE_WORK;
/// Redis keeps the expiry time of a hash field in 48 bits.
const FIELD_EXPIRY_MAX: u64 = (1 << 48) - 1;
pub(crate) const BAD_FORMAT: Error = Error::of("ERR Bad data format");
pub(super) const BAD_SEAL: Error = Error::of("ERR DUMP payload version or checksum are wrong");

impl From<RdbError> for Error {
    fn from(error: RdbError) -> Self {
        match error {
            RdbError::Unfit(_) => bad_format_because(&error),
            _ => BAD_FORMAT,
        }
    }
}

fn bad_format_because(error: &RdbError) -> Error {
    Error::new(format!("ERR Bad data format: {error}"))
}

/// The body and version of a payload that the cluster's feature version can read.
pub(crate) fn unsealed<'a>(context: &Context<'_>, payload: &'a [u8]) -> Result<(&'a [u8], u16)> {
    let is_read = |version| {
        context.rules.reads_all_rdb_versions()
            || (!Version::of_payload(version).is_recent() && has_checksum(payload))
    };
    unseal(payload)
        .filter(|(_, version)| is_read(*version))
        .ok_or(BAD_SEAL)
}

pub(super) fn dump(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let key = &arguments[1];
    let Some(value) = context.lookup(key)? else {
        return Ok(Reply::Null);
    };
    let collection = || -> Result<Collection> {
        let collection = Collection::decode(context, key, value.clone())?;
        // The elements are charged below, when all of them are in memory.
        context.require(collection.count, ENCODED_BYTE_WORK * ELEMENT_BYTES as u64)?;
        Ok(collection)
    };
    let plain = |items: Vec<Bytes>| items.into_iter().map(Element::Plain).collect();
    let elements: Vec<_> = match value.kind {
        Kind::String => plain(vec![value.body.clone()]),
        Kind::List => plain(list::read_all(context, &collection()?)?),
        Kind::Set => plain(set::read_all(context, &collection()?)?),
        Kind::SortedSet => sorted_set::read_all(context, &collection()?)?
            .into_iter()
            .map(|(member, score)| Element::Scored(member, score))
            .collect(),
        Kind::Hash => hash::read_all(context, &collection()?)?
            .into_iter()
            .map(|(name, value, expiry)| Element::Field(name, value, expiry))
            .collect(),
        Kind::Stream => image::to_elements(stream::read_all(context, &collection()?)?),
    };
    let bytes: usize = elements.iter().map(Element::bytes).sum();
    context.charge(ENCODED_BYTE_WORK * bytes as u64)?;
    // All fields of a hash may have expired.
    Ok(Reply::optional(
        (!elements.is_empty()).then(|| encode_payload(value.kind, &elements)),
    ))
}

pub(super) fn restore(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let (key, payload) = (&arguments[1], &arguments[3]);
    let (old, deadline) = check_target(context, arguments)?;
    let (kind, elements) = decode(context, payload)?;
    if elements.is_empty() || context.has_expired(deadline) {
        if let Some(old) = &old {
            keys::delete(context, key, old)?;
        }
        return Ok(Reply::ok());
    }
    if let (Kind::String, [Element::Plain(text)]) = (kind, &elements[..]) {
        context.set_string(key, old.as_ref(), text, deadline)?;
    } else {
        let mut collection = Collection::replacing(context, key, kind)?;
        collection.deadline = deadline;
        fill(context, &mut collection, elements)?;
        collection.save(context, None)?;
    }
    context.notify(Class::Generic, "restore", key);
    Ok(Reply::ok())
}

/// The value that RESTORE replaces, and the deadline of the new one.
pub(crate) fn check_target(
    context: &mut Context<'_>,
    arguments: &[Bytes],
) -> Result<(Option<Stored>, Option<Deadline>)> {
    let (key, ttl) = (&arguments[1], &arguments[2]);
    let (replaces, form) = options(&arguments[4..])?;
    let old = context.lookup_stored(key)?;
    if old.is_some() && !replaces {
        return Err(Error::of("BUSYKEY Target key name already exists."));
    }
    let deadline = match integer(ttl)? {
        ..0 => return Err(Error::of("ERR Invalid TTL value, must be >= 0")),
        0 => None,
        _ => Some(form.deadline(context, b"restore", ttl, 1)?),
    };
    Ok((old, deadline))
}

/// Adds the elements of a payload to a collection without a record, or begins one.
pub(crate) fn add_part(
    context: &mut Context<'_>,
    key: &Bytes,
    begun: Option<Collection>,
    payload: &[u8],
) -> Result<Collection> {
    let (kind, elements) = decode(context, payload)?;
    let mut collection = begun.unwrap_or_else(|| Collection::new(key, kind));
    if kind != collection.kind || kind == Kind::String {
        return Err(BAD_FORMAT);
    }
    let count = collection.count + elements.len() as u64;
    if kind == Kind::SortedSet {
        let mut items = Vec::new();
        for element in elements {
            match element {
                Element::Scored(name, score)
                    if !score.is_nan() && collection.member(context, &name)?.is_none() =>
                {
                    items.push((name, score));
                }
                _ => return Err(BAD_FORMAT),
            }
        }
        sorted_set::extend(context, &mut collection, &items)?;
    } else {
        fill(context, &mut collection, elements)?;
    }
    // An earlier part has one of the names.
    if kind != Kind::Stream && collection.count != count {
        return Err(Error::Abort("ERR Bad data format".into()));
    }
    Ok(collection)
}

/// Whether REPLACE is given, and the form of the TTL. IDLETIME and FREQ are only checked: the state
/// has no access statistics.
fn options(arguments: &[Bytes]) -> Result<(bool, TimeForm)> {
    let (mut replaces, mut form) = (false, TimeForm::Millis);
    let (mut has_idle_time, mut has_frequency) = (false, false);
    let mut rest = arguments.iter();
    while let Some(option) = rest.next() {
        match &keyword(option)[..] {
            b"replace" => replaces = true,
            b"absttl" => form = TimeForm::UnixMillis,
            b"idletime" if !has_frequency => match integer(next(&mut rest)?)? {
                0.. => has_idle_time = true,
                _ => return Err(Error::of("ERR Invalid IDLETIME value, must be >= 0")),
            },
            b"freq" if !has_idle_time => match integer(next(&mut rest)?)? {
                0..=255 => has_frequency = true,
                _ => return Err(Error::of("ERR Invalid FREQ value, must be >= 0 and <= 255")),
            },
            _ => return Err(Error::syntax()),
        }
    }
    Ok((replaces, form))
}

/// Leaves out the fields that have expired.
fn decode(context: &Context<'_>, payload: &[u8]) -> Result<(Kind, Vec<Element>)> {
    context.charge(BYTE_WORK * payload.len() as u64)?;
    let (body, version) = unsealed(context, payload)?;
    let mut decoder = Decoder::new(body, DECODED_BYTES_MAX);
    let format = decoder.format(version).map_err(|error| {
        // The metadata before the type may be compressed.
        let charged = context.charge(BYTE_WORK * (DECODED_BYTES_MAX - decoder.allowance));
        let is_named = Version::of_payload(version).is_recent();
        charged.err().unwrap_or_else(|| {
            if is_named {
                bad_format_because(&error)
            } else {
                BAD_FORMAT
            }
        })
    })?;
    let (mut elements, mut names) = (Vec::new(), BTreeSet::new());
    let result = decoder.value(format, &mut |element| {
        if element.is_of_idempotence() && !context.rules.has_stream_producers() {
            return Ok(());
        }
        context.charge(ROW_WORK + element.bytes() as u64)?;
        // A small compressed payload can hold far more elements than a request can write.
        context.require(elements.len() as u64, WRITE_WORK)?;
        let is_valid = match &element {
            Element::Plain(_) if format.kind != Kind::Set => true,
            Element::Field(_, _, Some(date)) if *date > FIELD_EXPIRY_MAX => false,
            Element::Plain(name) | Element::Scored(name, _) | Element::Field(name, ..) => {
                names.insert(name.clone())
            }
            _ => true,
        };
        elements.push(element);
        is_valid.then_some(()).ok_or(BAD_FORMAT)
    });
    // Also after an error, which a script can catch and repeat.
    context.charge(BYTE_WORK * (DECODED_BYTES_MAX - decoder.allowance))?;
    result?;
    if elements.is_empty() {
        return Err(BAD_FORMAT);
    }
    elements.retain(|element| !matches!(element, Element::Field(_, _, Some(date)) if context.has_passed(Deadline::Date(*date))));
    Ok((format.kind, elements))
}

fn fill(
    context: &mut Context<'_>,
    collection: &mut Collection,
    elements: Vec<Element>,
) -> Result<()> {
    if collection.kind == Kind::Stream {
        let image = image::from_elements(elements).ok_or(BAD_FORMAT)?;
        return stream::fill(context, collection, image);
    }
    let (mut plain, mut scored, mut fields) = (Vec::new(), Vec::new(), Vec::new());
    for element in elements {
        match element {
            Element::Plain(text) => plain.push(text),
            Element::Scored(member, score) => scored.push((member, score)),
            Element::Field(name, value, expiry) => fields.push((name, value, expiry)),
            _ => {}
        }
    }
    match collection.kind {
        Kind::Hash => hash::fill(context, collection, fields),
        Kind::SortedSet => sorted_set::fill(context, collection, scored),
        Kind::Set => set::fill(context, collection, plain),
        _ => list::fill(context, collection, plain),
    }
}
