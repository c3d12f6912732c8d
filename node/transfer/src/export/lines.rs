//! Merges the keys of all shards in order, and writes them as tsv or jsonl.

use bytes::Bytes;
use kelp_command::{Failure, terminal};
use kelp_redis::Kind;
use kelp_redis::rdb::{self, Element, LONG_STRING_PROPERTY, RdbError, RdbFile, Section};

use super::output::Output;
use super::parts::PartWriter;
use super::source::Pieces;
use crate::record::{self, Format, escape, function};

/// Omitted keys that are named; the others are only counted, to keep the output readable.
const NAMED_MAX: u64 = 20;

type File<'a> = RdbFile<&'a mut Pieces>;

pub(super) struct Lines<'a> {
    format: Format,
    /// Whether tsv has expiry times.
    has_deadlines: bool,
    /// An earlier attempt has written the functions, and the keys up to this one.
    after: Option<(u8, Vec<u8>)>,
    output: &'a mut Output,
}

/// A key whose value is the next thing in its file.
pub(super) struct Head {
    pub(super) database: u8,
    pub(super) key: Bytes,
    pub(super) expires_ms: Option<u64>,
    /// A string is in parts only if it is longer than a value may be.
    pub(super) kind: Kind,
    is_in_parts: bool,
    format: rdb::Format,
}

impl<'a> Lines<'a> {
    pub(super) fn new(
        format: Format,
        has_deadlines: bool,
        after: Option<(u8, Vec<u8>)>,
        output: &'a mut Output,
    ) -> Self {
        Self {
            format,
            has_deadlines,
            after,
            output,
        }
    }

    pub(super) fn write(mut self, shards: &mut [Pieces]) -> Result<(), Failure> {
        let mut files = Vec::new();
        for pieces in shards {
            let mut file = RdbFile::open(pieces)?;
            files.extend(self.next_head(&mut file)?.map(|head| (head, file)));
        }
        while let Some(at) = (0..files.len()).min_by_key(|at| files[*at].0.position()) {
            let (head, file) = &mut files[at];
            self.write_key(head, file)?;
            self.output.flush_if_full()?;
            match self.next_head(file)? {
                Some(next) => *head = next,
                None => drop(files.swap_remove(at)),
            }
        }
        Ok(())
    }

    /// Writes the functions on the way. Only shard 0 has them, before its keys.
    fn next_head(&mut self, file: &mut File<'_>) -> Result<Option<Head>, Failure> {
        let mut is_long_string = false;
        while let Some(section) = file.next_section()? {
            match section {
                Section::Key {
                    key,
                    expires_at,
                    format,
                } => {
                    let database = file.database().try_into();
                    return Ok(Some(Head {
                        database: database.map_err(|_| RdbError::Malformed("database"))?,
                        key,
                        expires_ms: expires_at,
                        kind: if is_long_string {
                            Kind::String
                        } else {
                            format.kind
                        },
                        is_in_parts: format.kind != Kind::String,
                        format,
                    }));
                }
                Section::Function(_) if self.format == Format::Tsv => {
                    self.output.buffered.omitted.functions += 1;
                }
                Section::Function(_) if self.after.is_some() => {}
                Section::Function(source) => {
                    function::encode(&source, &mut self.output.bytes);
                    self.output.buffered.records += 1;
                }
                Section::Property(name, _) => is_long_string = name == LONG_STRING_PROPERTY,
                _ => return Err(RdbError::Malformed("section of an export").into()),
            }
        }
        Ok(None)
    }

    fn write_key(&mut self, head: &Head, file: &mut File<'_>) -> Result<(), Failure> {
        let is_held = self.format == Format::Jsonl || self.count_omissions(head);
        let after = self.after.as_ref();
        let is_new = after.is_none_or(|(database, key)| head.position() > (*database, &key[..]));
        let (decoder, output) = (file.decoder(), &mut *self.output);
        if !is_held || !is_new {
            return decoder.value(head.format, &mut |_| Ok(()));
        }
        if head.is_in_parts {
            let mut parts = PartWriter::new(head, output);
            decoder.value(head.format, &mut |element| parts.push(element))?;
            parts.finish()?;
        } else {
            decoder.value(head.format, &mut |element| {
                let Element::Plain(value) = element else {
                    return Err(RdbError::Malformed("string"));
                };
                let (key, out) = (&head.key, &mut output.bytes);
                if self.format == Format::Jsonl {
                    record::encode_json(head.database, key, &value, head.expires_ms, out);
                } else {
                    let expires_ms = head.expires_ms.filter(|_| self.has_deadlines);
                    record::encode(Format::Tsv, key, &value, expires_ms, out);
                }
                Ok(())
            })?;
        }
        output.buffered.records += 1;
        output.buffered.last = Some((head.database, head.key.clone()));
        Ok(())
    }

    /// Counts what tsv cannot hold of a key. Returns whether it holds its value.
    fn count_omissions(&mut self, head: &Head) -> bool {
        let omitted = &mut self.output.buffered.omitted;
        if head.database != 0 {
            omitted.in_other_databases += 1;
            return false;
        }
        if !head.is_in_parts {
            omitted.ttls += u64::from(head.expires_ms.is_some() && !self.has_deadlines);
            return true;
        }
        match head.kind {
            Kind::String => omitted.long_strings += 1,
            _ => omitted.collections += 1,
        }
        if omitted.long_strings + omitted.collections <= NAMED_MAX {
            let (kind, key) = (head.kind.name(), escape(&head.key));
            terminal::message(format!("the {kind} '{key}' is omitted"));
        }
        false
    }
}

impl Head {
    fn position(&self) -> (u8, &[u8]) {
        (self.database, &self.key)
    }
}
