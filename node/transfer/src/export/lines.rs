//! Merges the keys of all shards in order, and writes them as tsv or jsonl.

use kelp_command::{Failure, terminal};
use kelp_redis::Kind;
use kelp_redis::rdb::{Element, RdbError, RdbFile};

use super::head::Head;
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
        Head::next(file, &mut |source| {
            if self.format == Format::Tsv {
                self.output.buffered.omitted.functions += 1;
            } else if self.after.is_none() {
                function::encode(source, &mut self.output.bytes);
                self.output.buffered.records += 1;
            }
        })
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
