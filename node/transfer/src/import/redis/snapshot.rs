//! Imports the sections of an RDB file, or a DUMP payload.

use std::io::Read;

use bytes::Bytes;
use kelp_command::Failure;
use kelp_redis::Kind;
use kelp_redis::rdb::{
    Decoder, Element, Format, NO_MEMBER_TTLS, REVISION_PROPERTY, RdbError, RdbFile, Section, unseal,
};

use super::Result;
use super::expiry::expire_field;
use super::fingerprint::Fingerprint;
use super::importer::{Importer, KeyState, NO_PROTECTION};
use super::replay::Replay;
use super::server::{command, number};
use super::value::{Destination, ValueWriter};

/// Why a value was not written to its end.
enum Stop {
    Input(RdbError),
    Cluster(Failure),
}

impl From<RdbError> for Stop {
    fn from(error: RdbError) -> Self {
        Self::Input(error)
    }
}

impl From<Failure> for Stop {
    fn from(failure: Failure) -> Self {
        Self::Cluster(failure)
    }
}

impl From<Stop> for Failure {
    fn from(stop: Stop) -> Self {
        match stop {
            Stop::Input(error) => error.into(),
            Stop::Cluster(failure) => failure,
        }
    }
}

impl Importer<'_> {
    /// Reads an RDB file to its end, and writes nothing.
    pub(super) fn check_snapshot(&self, input: &mut dyn Read) -> Result<()> {
        let (mut file, mut count) = (RdbFile::open(input)?, 0);
        while let Some(section) = file.next_section()? {
            if let Section::Key { format, .. } = section {
                skip_value(file.decoder(), format)?;
                count += 1;
                self.show_checked(count);
            }
        }
        Ok(())
    }

    /// Imports an RDB file. Returns the database that a following replication stream starts in.
    pub(super) fn load_snapshot(&mut self, input: &mut dyn Read) -> Result<u64> {
        let (mut file, mut replay) = (RdbFile::open(input)?, Replay::default());
        // KeyDB saves the TTL of a member in two properties after its key.
        let (mut stream_database, mut last, mut member) = (0, None, None);
        while let Some(section) = file.next_section()? {
            match section {
                Section::Key {
                    key,
                    expires_at,
                    format,
                } => {
                    let database = self.select(file.database());
                    last = database.map(|database| Destination::new(database, key, expires_at));
                    match &last {
                        Some(to) => self.load_value(to, file.decoder(), format)?,
                        None => skip_value(file.decoder(), format)?,
                    }
                }
                Section::Function(source) => {
                    self.write(0, command!["FUNCTION", "LOAD", "REPLACE", source])?;
                }
                Section::Property(name, value) => match &name[..] {
                    b"aof-base" | b"aof-preamble" if value == "1" => self.hold_expiry()?,
                    b"repl-stream-db" => stream_database = number(&value).unwrap_or(0),
                    REVISION_PROPERTY => self.follow_revision(&value),
                    b"lua" => self.write(0, command!["SCRIPT", "LOAD", value])?,
                    b"keydb-subexpire-key" => member = Some(value),
                    b"keydb-subexpire-when" => {
                        let expiry = member.take().zip(number::<i64>(&value));
                        let (member, time) =
                            expiry.ok_or(RdbError::Malformed("TTL of a member"))?;
                        if let Some(to) = &last {
                            self.expire_member(to, member, time.max(0).cast_unsigned())?;
                        }
                    }
                    _ => {}
                },
                Section::Command(command) => {
                    self.hold_expiry()?;
                    replay.database = file.database();
                    replay.push(self, command)?;
                }
                Section::Skipped { key: None, cause } => {
                    self.report_once(format!("data outside the keys is skipped: {cause}"));
                }
                Section::Skipped {
                    key: Some(key),
                    cause,
                } => {
                    last = None;
                    if let Some(database) = self.select(file.database()) {
                        self.skip(database, &key, &cause)?;
                    }
                }
            }
        }
        if file.has_protected_keys() {
            self.notify_once(NO_PROTECTION);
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

    /// Imports the result of DUMP. A key whose payload cannot be read is skipped.
    pub(super) fn load_payload(&mut self, to: &Destination, payload: &[u8]) -> Result<()> {
        let mut load = || -> Result<(), Stop> {
            let (body, version) = unseal(payload).ok_or(RdbError::Checksum)?;
            let mut decoder = Decoder::new(body, u64::MAX);
            let format = decoder.format(version)?;
            self.load_value(to, &mut decoder, format)
        };
        match load() {
            Err(Stop::Input(error)) => self.skip(to.database, &to.key, &error.to_string()),
            result => Ok(result?),
        }
    }

    fn load_value(
        &mut self,
        to: &Destination,
        decoder: &mut Decoder<impl Read>,
        format: Format,
    ) -> Result<(), Stop> {
        let now = (self.unix_millis)();
        if self.hold.is_none() && to.expires_at.is_some_and(|time| time <= now) {
            self.delete(to.database, &to.key)?;
            return Ok(skip_value(decoder, format)?);
        }
        if !self.replace(to.database, &to.key, format.kind)? {
            return Ok(skip_value(decoder, format)?);
        }
        let (mut writer, mut fingerprint) =
            (ValueWriter::new(to, format.kind), Fingerprint::default());
        let mut owner = <[Bytes; 2]>::default();
        let read = decoder.value(format, &mut |element| {
            if writer.excess.is_some() {
                return Ok(());
            }
            if !matches!(element, Element::Field(_, _, Some(time)) if time <= now) {
                fingerprint.add_element(format.kind, &element, &mut owner);
            }
            writer.push(self, element, &owner).map_err(Stop::Cluster)
        });
        let cause = match read {
            Err(Stop::Input(RdbError::Unfit(cause))) => Some(cause.to_owned()),
            read => read.map(|()| writer.excess.take())?,
        };
        if let Some(cause) = cause {
            return Ok(self.skip(to.database, &to.key, &cause)?);
        }
        writer.finish(self)?;
        self.key_count += 1;
        fingerprint.expires_at = to.expires_at;
        let keys = &mut self.database(to.database).keys;
        keys.insert(to.key.clone(), KeyState::Copied(fingerprint));
        Ok(())
    }

    /// Gives a member of the key that was just read its expiry time.
    fn expire_member(&mut self, to: &Destination, member: Bytes, time: u64) -> Result<()> {
        let Some(KeyState::Copied(fingerprint)) = self.database(to.database).keys.get_mut(&to.key)
        else {
            return Ok(());
        };
        if fingerprint.kind != Some(Kind::Hash) {
            self.key_count -= 1;
            return self.skip(to.database, &to.key, NO_MEMBER_TTLS);
        }
        fingerprint.add_field_expiry(&member, time);
        let stored = self.stored_expiry(time, true);
        self.write(to.database, expire_field(&to.key, stored, member))
    }
}

fn skip_value(decoder: &mut Decoder<impl Read>, format: Format) -> Result<(), RdbError> {
    match decoder.value(format, &mut |_| Ok(())) {
        Err(RdbError::Unfit(_)) => Ok(()),
        result => result,
    }
}
