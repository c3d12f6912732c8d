//! Reads the hashes of Redis 8.10 whose field names are stored apart from their values.
//!
//! A list of names is a template. A payload has its own, and a file has numbered ones before its keys.

use std::io::Read;
use std::sync::Arc;

use bytes::Bytes;

use super::Element;
use super::decoder::{Decoder, RdbError, Result, require};
use super::element::STRING_BYTES;
use super::packed::{Packed, Packing};
use super::value::Sink;

const NAMES_PACKED: u64 = 0;
const NAMES_COUNTED: u64 = 1;
const PART: &str = "hash template";

pub(super) type Template = Arc<[Bytes]>;

impl<R: Read> Decoder<R> {
    /// Reads a numbered template of a file, and keeps it.
    pub(super) fn keep_template(&mut self) -> Result<()> {
        let (number, names) = (self.length()?, self.counted_names()?);
        require(self.templates.insert(number, names).is_none(), PART)
    }

    /// With `is_packed`, the values are a listpack that starts with the number of the template.
    pub(super) fn templated_hash<E: From<RdbError>>(
        &mut self,
        has_names: bool,
        is_packed: bool,
        sink: Sink<'_, E>,
    ) -> Result<(), E> {
        let own = has_names.then(|| self.own_names()).transpose()?;
        let mut values = None;
        let number = if is_packed {
            let items = Packed::open(Packing::Listpack, self.string()?)?;
            Some(values.insert(items).integer()?)
        } else {
            (!has_names).then(|| self.length()).transpose()?
        };
        let names = own.or_else(|| self.templates.get(&number?).cloned());
        for name in names.ok_or(RdbError::Malformed(PART))?.iter() {
            let value = match &mut values {
                Some(items) => items.item()?,
                None => self.string()?,
            };
            sink(Element::Field(name.clone(), value, None))?;
        }
        let has_more = values.map_or(Ok(false), |items| items.has_more())?;
        Ok(require(!has_more, PART)?)
    }

    fn own_names(&mut self) -> Result<Template> {
        match self.length()? {
            NAMES_COUNTED => self.counted_names(),
            NAMES_PACKED => {
                let mut items = Packed::open(Packing::Listpack, self.string()?)?;
                let mut names = Vec::new();
                while items.has_more()? {
                    self.reserve(STRING_BYTES as u64)?;
                    names.push(items.item()?);
                }
                Ok(names.into())
            }
            _ => Err(RdbError::Malformed(PART)),
        }
    }

    fn counted_names(&mut self) -> Result<Template> {
        (0..self.length()?)
            .map(|_| {
                self.reserve(STRING_BYTES as u64)
                    .and_then(|_| self.string())
            })
            .collect()
    }
}
