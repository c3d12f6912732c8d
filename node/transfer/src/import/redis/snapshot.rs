//! Writes the values of an RDB file or a DUMP payload, as commands of bounded size.

use std::io::Read;

use bytes::Bytes;
use kelp_redis::rdb::{
    ARRAY_TYPE_NAME, Decoder, Element, Format, REVISION_PROPERTY, RdbFile, Section, encode_payload,
    unseal,
};
use kelp_redis::{Kind, PendingImage, StreamId};
use kelp_wire::VALUE_BYTES_MAX;

use super::Result;
use super::expiry::expire_field;
use super::fingerprint::Fingerprint;
use super::importer::{Importer, KeyState};
use super::server::{BATCH_BYTES, Command, command, number};
use super::sizes::{command_excess, element_excess, string_pieces};

/// Where a value is written.
pub(super) struct Destination {
    database: u8,
    key: Bytes,
    expires_at: Option<u64>,
}

impl Destination {
    pub(super) fn new(database: u8, key: Bytes, expires_at: Option<u64>) -> Self {
        Self {
            database,
            key,
            expires_at,
        }
    }
}

impl Importer<'_> {
    /// Imports an RDB file. Returns the database that a following replication stream starts in.
    pub(super) fn load_snapshot(&mut self, input: &mut dyn Read) -> Result<u64> {
        let mut file = RdbFile::open(input)?;
        let mut stream_database = 0;
        while let Some(section) = file.next_section()? {
            match section {
                Section::Key {
                    key,
                    expires_at,
                    format,
                } => match self.select(file.database()) {
                    Some(database) => {
                        let to = Destination::new(database, key, expires_at);
                        self.load_value(to, file.decoder(), format)?;
                    }
                    None => skip_value(file.decoder(), format)?,
                },
                Section::Function(source) => {
                    self.write(0, command!["FUNCTION", "LOAD", "REPLACE", source])?;
                }
                Section::Property(name, value) => match &name[..] {
                    b"aof-base" | b"aof-preamble" if value == "1" => self.hold_expiry()?,
                    b"repl-stream-db" => stream_database = number(&value).unwrap_or(0),
                    REVISION_PROPERTY => self.follow_revision(&value),
                    b"lua" => self.write(0, command!["SCRIPT", "LOAD", value])?,
                    _ => {}
                },
                Section::Module { name, key } => {
                    let origin = if name == ARRAY_TYPE_NAME {
                        ""
                    } else {
                        "module "
                    };
                    let cause = format!("the {origin}type {name} is not supported");
                    match (key, self.select(file.database())) {
                        (Some(key), Some(database)) => self.skip(database, &key, &cause)?,
                        (Some(_), None) => {}
                        (None, _) => {
                            self.report(format!("data outside the keys is skipped: {cause}"));
                        }
                    }
                }
            }
        }
        self.flush().map(|()| stream_database)
    }

    /// A file of Kelp has the highest revision of each shard before its keys.
    fn follow_revision(&mut self, text: &[u8]) {
        let raised = match (&self.raise_revisions, number(text)) {
            (None, _) => return,
            (Some(raise), Some(revision)) => raise(revision).map_err(|failure| failure.message),
            (Some(_), None) => Err("that is not a number".to_owned()),
        };
        if let Err(cause) = raised {
            self.report(format!(
                "fencing tokens may fall, because the revisions are not raised above {}: {cause}",
                kelp_redis::arguments::shown(text)
            ));
        }
    }

    /// Imports the result of DUMP.
    pub(super) fn load_payload(&mut self, to: Destination, payload: &[u8]) -> Result<()> {
        let Some((body, version)) = unseal(payload) else {
            let cause = "its payload has an unknown RDB version or a wrong checksum";
            return self.skip(to.database, &to.key, cause);
        };
        let mut decoder = Decoder::new(body, u64::MAX);
        match decoder.format(version) {
            Ok(format) => self.load_value(to, &mut decoder, format),
            Err(error) => self.skip(to.database, &to.key, &error.to_string()),
        }
    }

    fn load_value(
        &mut self,
        to: Destination,
        decoder: &mut Decoder<impl Read>,
        format: Format,
    ) -> Result<()> {
        let now = (self.unix_millis)();
        let has_expired = self.hold.is_none() && to.expires_at.is_some_and(|time| time <= now);
        if has_expired || self.database(to.database).keys.contains_key(&to.key) {
            self.delete(to.database, &to.key)?;
        }
        if has_expired || !self.claim(to.database, &to.key)? {
            return skip_value(decoder, format);
        }
        self.key_count += 1;
        let mut fingerprint = Fingerprint::default();
        let mut writer = ValueWriter {
            to: &to,
            kind: format.kind,
            piece: Vec::new(),
            piece_bytes: 0,
            is_split: false,
            group: Bytes::new(),
            consumer: Bytes::new(),
            entry_ids: Vec::new(),
            excess: None,
        };
        let mut owner = <[Bytes; 2]>::default();
        decoder.value(format, &mut |element| {
            if writer.excess.is_some() {
                return Ok(());
            }
            if !matches!(element, Element::Field(_, _, Some(time)) if time <= now) {
                fingerprint.add_element(format.kind, &element, &mut owner);
            }
            writer.push(self, element, &owner)
        })?;
        if let Some(cause) = writer.excess.take() {
            self.key_count -= 1;
            return self.skip(to.database, &to.key, &cause);
        }
        writer.finish(self)?;
        if let Some(time) = to.expires_at {
            let stored = self.stored_expiry(time, false);
            self.write(to.database, command!["PEXPIREAT", to.key.clone(), stored])?;
        }
        fingerprint.expires_at = to.expires_at;
        let keys = &mut self.database(to.database).keys;
        keys.insert(to.key, KeyState::Copied(fingerprint));
        Ok(())
    }
}

fn skip_value(decoder: &mut Decoder<impl Read>, format: Format) -> Result<()> {
    decoder.value(format, &mut |_| Ok(()))
}

/// Turns the elements of one value into commands, a piece at a time.
struct ValueWriter<'a> {
    to: &'a Destination,
    kind: Kind,
    piece: Vec<Element>,
    piece_bytes: usize,
    /// Whether an earlier piece was written.
    is_split: bool,
    group: Bytes,
    consumer: Bytes,
    /// The entries of a stream that were written, in order.
    entry_ids: Vec<StreamId>,
    /// Why Kelp cannot hold the value.
    excess: Option<String>,
}

impl ValueWriter<'_> {
    /// `owner` has the names of the current group and consumer of a stream.
    fn push(
        &mut self,
        importer: &mut Importer<'_>,
        element: Element,
        owner: &[Bytes],
    ) -> Result<()> {
        if let (Kind::String, Element::Plain(text)) = (self.kind, &element) {
            return self.write_string(importer, text.clone());
        }
        self.excess = element_excess(&element);
        if self.excess.is_some() {
            return Ok(());
        }
        let bytes_max = if self.kind == Kind::Stream {
            VALUE_BYTES_MAX
        } else {
            BATCH_BYTES
        };
        // The row of each element repeats the key and its owner, and the work budget counts that.
        let owner_bytes: usize = owner.iter().map(Bytes::len).sum();
        let bytes = element.bytes() + self.to.key.len() + owner_bytes;
        if self.piece_bytes + bytes > bytes_max && !self.piece.is_empty() {
            self.write_piece(importer)?;
        }
        self.piece_bytes += bytes;
        self.piece.push(element);
        Ok(())
    }

    fn write_string(&mut self, importer: &mut Importer<'_>, text: Bytes) -> Result<()> {
        for piece in string_pieces("set", command!["SET", self.to.key.clone(), text]) {
            self.excess = command_excess(&piece);
            if self.excess.is_some() {
                break;
            }
            importer.write(self.to.database, piece)?;
        }
        Ok(())
    }

    fn finish(&mut self, importer: &mut Importer<'_>) -> Result<()> {
        if self.kind != Kind::Stream || self.is_split {
            return self.write_piece(importer);
        }
        // Only RESTORE can set the times of consumers.
        let payload = encode_payload(self.kind, &self.piece);
        let restore = command!["RESTORE", self.to.key.clone(), "0", payload, "REPLACE"];
        importer.write(self.to.database, restore)
    }

    fn write_piece(&mut self, importer: &mut Importer<'_>) -> Result<()> {
        let name = match self.kind {
            Kind::String => return Ok(()),
            Kind::Hash => "HSET",
            Kind::List => "RPUSH",
            Kind::Set => "SADD",
            Kind::SortedSet => "ZADD",
            Kind::Stream => "XADD",
        };
        let to = self.to;
        let key = || to.key.clone();
        let (mut add, mut others) = (command![name, key()], Vec::new());
        for element in std::mem::take(&mut self.piece) {
            match element {
                Element::Plain(text) => add.push(text),
                Element::Scored(member, score) => add.extend([format!("{score:e}").into(), member]),
                Element::Field(field, value, expiry) => {
                    let stored = expiry.map(|time| importer.stored_expiry(time, true));
                    others.extend(stored.map(|time| expire_field(&to.key, time, field.clone())));
                    add.extend([field, value]);
                }
                Element::Entry(id, fields) => {
                    self.entry_ids.push(id);
                    others.push([command![name, key(), id.to_string()], fields].concat());
                }
                Element::Counters {
                    last_id,
                    max_deleted_id,
                    entries_added,
                } => {
                    if !self.is_split && others.is_empty() {
                        others.push(command![name, key(), "MAXLEN", "0", "0-1", "", ""]);
                    }
                    others.push(command![
                        "XSETID",
                        key(),
                        last_id.to_string(),
                        "ENTRIESADDED",
                        entries_added.to_string(),
                        "MAXDELETEDID",
                        max_deleted_id.to_string()
                    ]);
                }
                other => others.extend(self.group_command(other)),
            }
        }
        (self.piece_bytes, self.is_split) = (0, true);
        let mut commands = (add.len() > 2).then_some(add).into_iter().chain(others);
        commands.try_for_each(|command| importer.write(self.to.database, command))
    }

    /// The command that creates a group, a consumer or a pending entry.
    fn group_command(&mut self, element: Element) -> Option<Command> {
        let (key, group) = (self.to.key.clone(), self.group.clone());
        Some(match element {
            Element::Group {
                name,
                last_id,
                entries_read,
            } => {
                self.group = name.clone();
                let read = entries_read.map_or(-1, u64::cast_signed).to_string();
                let last_id = last_id.to_string();
                command!["XGROUP", "CREATE", key, name, last_id, "ENTRIESREAD", read]
            }
            Element::Consumer { name, .. } => {
                self.consumer = name.clone();
                command!["XGROUP", "CREATECONSUMER", key, group, name]
            }
            Element::Pending(PendingImage {
                id,
                delivered_at,
                delivery_count,
            }) => command![
                "XCLAIM",
                key,
                group,
                self.consumer.clone(),
                "0",
                id.to_string(),
                "TIME",
                delivered_at.to_string(),
                "RETRYCOUNT",
                delivery_count.to_string(),
                "FORCE",
                // A cluster below feature version 17 refuses DELETED.
                if self.entry_ids.binary_search(&id).is_ok() {
                    "JUSTID"
                } else {
                    "DELETED"
                },
            ],
            _ => return None,
        })
    }
}
