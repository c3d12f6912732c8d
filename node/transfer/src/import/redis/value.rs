//! Writes the elements of one value, as commands of bounded size.

use bytes::Bytes;
use kelp_redis::rdb::{Element, encode_payload};
use kelp_redis::{ConsumerImage, Kind};
use kelp_wire::VALUE_BYTES_MAX;

use super::Result;
use super::expiry::expire_field;
use super::importer::Importer;
use super::server::{BATCH_BYTES, Command, command};
use super::sizes::{command_excess, element_excess, string_pieces};
use crate::record::collection::{Delivery, limits_command, message_command, pending_command};

/// Where a value is written.
pub(super) struct Destination {
    pub(super) database: u8,
    pub(super) key: Bytes,
    pub(super) expires_at: Option<u64>,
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

/// Turns the elements of one value into commands, a piece at a time.
pub(super) struct ValueWriter<'a> {
    to: &'a Destination,
    kind: Kind,
    unwritten_expiry: Option<u64>,
    piece: Vec<Element>,
    piece_bytes: usize,
    /// Whether an earlier piece was written.
    is_split: bool,
    group: Bytes,
    consumer: Bytes,
    /// Why Kelp cannot hold the value.
    pub(super) excess: Option<String>,
}

impl<'a> ValueWriter<'a> {
    pub(super) fn new(to: &'a Destination, kind: Kind) -> Self {
        Self {
            to,
            kind,
            unwritten_expiry: to.expires_at,
            piece: Vec::new(),
            piece_bytes: 0,
            is_split: false,
            group: Bytes::new(),
            consumer: Bytes::new(),
            excess: None,
        }
    }

    /// `owner` has the names of the current group and consumer of a stream.
    pub(super) fn push(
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
        if let Some(command) = idempotence_command(&self.to.key, &element) {
            // A cluster without IDMP refuses these commands, while its RESTORE would drop them.
            self.write_rest(importer)?;
            return importer.write(self.to.database, command);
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
        // The pieces of a long string must not expire in between.
        let expiry = self
            .unwritten_expiry
            .take_if(|_| text.len() <= VALUE_BYTES_MAX);
        let mut set = command!["SET", self.to.key.clone(), text];
        if let Some(time) = expiry {
            set.extend(["PXAT".into(), importer.stored_expiry(time, false)]);
        }
        for piece in string_pieces("set", set) {
            self.excess = command_excess(&piece);
            if self.excess.is_some() {
                break;
            }
            importer.write(self.to.database, piece)?;
        }
        Ok(())
    }

    pub(super) fn finish(mut self, importer: &mut Importer<'_>) -> Result<()> {
        let (database, key) = (self.to.database, &self.to.key);
        self.write_rest(importer)?;
        if let Some(time) = self.unwritten_expiry {
            let stored = importer.stored_expiry(time, false);
            importer.write(database, command!["PEXPIREAT", key.clone(), stored])?;
        }
        Ok(())
    }

    fn write_rest(&mut self, importer: &mut Importer<'_>) -> Result<()> {
        if self.kind != Kind::Stream || self.is_split {
            return self.write_piece(importer);
        }
        // Only RESTORE can set the times of consumers.
        let payload = encode_payload(self.kind, &std::mem::take(&mut self.piece));
        let restore = command!["RESTORE", self.to.key.clone(), "0", payload, "REPLACE"];
        self.is_split = true;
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
            Element::Consumer { name, seen_at, .. } => {
                self.consumer = name.clone();
                if ConsumerImage::stands_for_none(&name, seen_at) {
                    return None;
                }
                command!["XGROUP", "CREATECONSUMER", key, group, name]
            }
            Element::Pending(entry) => {
                let (id, count) = (entry.id.to_string(), entry.delivery_count.to_string());
                let time = entry.delivered_at.to_string();
                let delivery = if entry.is_released(&self.consumer) {
                    Delivery::Released
                } else {
                    Delivery::At {
                        owner: &self.consumer,
                        time: time.as_bytes(),
                    }
                };
                pending_command(&key, &group, id.as_bytes(), count.as_bytes(), delivery)
            }
            _ => return None,
        })
    }
}

fn idempotence_command(key: &[u8], element: &Element) -> Option<Command> {
    let text = |value: &dyn ToString| value.to_string().into_bytes();
    match element {
        Element::Idempotence { seconds, size } => {
            Some(limits_command(key, &text(seconds), &text(size)))
        }
        Element::Message(own) => Some(message_command(
            key,
            &own.producer,
            &own.id,
            &text(&own.entry),
        )),
        _ => None,
    }
}
