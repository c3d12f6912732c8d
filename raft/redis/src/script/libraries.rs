//! The stored libraries, and the index of their functions (`docs/formats/redis.md`).

use std::rc::Rc;

use bytes::{Buf, BufMut, Bytes};

use super::cache::{Digest, Fingerprint, Program, SourceKind};
use super::header::Flags;
use crate::layout::{Global, prefix_span, put_sized, take_sized};
use crate::{Context, Direction, Error, Result};

const LIBRARY: u8 = 1;
const SOURCE: u8 = 2;
const FUNCTION: u8 = 3;

pub(super) struct Library {
    pub(super) name: Bytes,
    pub(super) functions: Vec<Function>,
}

impl Library {
    pub(super) fn find(context: &Context<'_>, name: &Bytes) -> Result<Option<Self>> {
        context
            .get(&key(LIBRARY, name))?
            .map(|row| Self::decode(name.clone(), row))
            .transpose()
    }

    /// All libraries, sorted by name.
    pub(super) fn all(context: &Context<'_>) -> Result<Vec<Self>> {
        let prefix = key(LIBRARY, &[]);
        let rows = context.scan(prefix_span(prefix.clone()), Direction::Forward);
        rows.map(|row| row.and_then(|(key, row)| Self::decode(key.slice(prefix.len()..), row)))
            .collect()
    }

    pub(super) fn remove_all(context: &mut Context<'_>) -> Result<()> {
        context.delete_span(prefix_span(Global::Function.key(&[])), 0)
    }

    pub(super) fn source(&self, context: &Context<'_>) -> Result<Bytes> {
        context
            .get(&key(SOURCE, &self.name))?
            .ok_or(Error::Corrupt("library"))
    }

    pub(super) fn store(&self, context: &mut Context<'_>, source: &Bytes) -> Result<()> {
        let fingerprint = Fingerprint::of(Digest::of(source), source);
        let mut list = Vec::new();
        for function in &self.functions {
            function.encode(&mut list);
            let mut row = fingerprint.digest.0.to_vec();
            row.put_u128(fingerprint.checksum);
            put_sized(&mut row, &self.name);
            function.encode(&mut row);
            context.put(function_key(&function.name), row.into())?;
        }
        context.put(key(LIBRARY, &self.name), list.into())?;
        context.put(key(SOURCE, &self.name), source.clone())
    }

    pub(super) fn remove(&self, context: &mut Context<'_>) -> Result<()> {
        for function in &self.functions {
            context.delete(function_key(&function.name))?;
        }
        context.delete(key(LIBRARY, &self.name))?;
        context.delete(key(SOURCE, &self.name))
    }

    fn decode(name: Bytes, mut row: Bytes) -> Result<Self> {
        let mut functions = Vec::new();
        while !row.is_empty() {
            functions.push(Function::decode(&mut row)?);
        }
        Ok(Self { name, functions })
    }
}

pub(super) struct Function {
    pub(super) name: Bytes,
    pub(super) flags: Flags,
    pub(super) description: Option<Bytes>,
}

impl Function {
    fn encode(&self, out: &mut Vec<u8>) {
        put_sized(out, &self.name);
        out.extend([self.flags.0, self.description.is_some().into()]);
        if let Some(description) = &self.description {
            put_sized(out, description);
        }
    }

    fn decode(row: &mut Bytes) -> Result<Self> {
        Ok(Self {
            name: take_sized(row)?,
            flags: Flags(row.try_get_u8()?),
            description: (row.try_get_u8()? != 0)
                .then(|| take_sized(row))
                .transpose()?,
        })
    }
}

/// A row of the index: all that FCALL needs.
pub(super) struct IndexEntry {
    fingerprint: Fingerprint,
    pub(super) library: Bytes,
    pub(super) function: Function,
}

impl IndexEntry {
    /// Finds a function by its name in any case.
    pub(super) fn find(context: &Context<'_>, name: &[u8]) -> Result<Option<Self>> {
        let Some(mut row) = context.get(&function_key(name))? else {
            return Ok(None);
        };
        let fingerprint = Fingerprint {
            digest: Digest::take(&mut row)?,
            checksum: row.try_get_u128()?,
        };
        Ok(Some(Self {
            fingerprint,
            library: take_sized(&mut row)?,
            function: Function::decode(&mut row)?,
        }))
    }

    pub(super) fn program(&self, context: &Context<'_>) -> Result<Rc<Program>> {
        Program::stored(context, SourceKind::Library, self.fingerprint, || {
            key(SOURCE, &self.library)
        })
    }
}

fn function_key(name: &[u8]) -> Bytes {
    key(FUNCTION, &name.to_ascii_lowercase())
}

fn key(table: u8, name: &[u8]) -> Bytes {
    Global::Function.key(&[&[table], name].concat())
}
