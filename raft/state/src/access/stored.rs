//! The rows of the access state, and the fields that its formats share.

use std::ops::Bound;
use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use kelp_storage::{Direction, ReadView};

use super::{AccessTable, Authority, CertificateId, Revocation, SerialId, User, UserId};
use crate::model::{DecodeError, SliceReader};
use crate::state::StateError;

/// The first byte of the keys.
pub(crate) const ACCESS: u8 = 0x08;

/// The first byte of each value.
pub(super) const VERSION: u8 = 1;

/// With the id of a name after it, this is the row of a removed certificate name.
const HEADER: u8 = 0;
const USER: u8 = 1;
const AUTHORITY: u8 = 2;
const REVOCATION: u8 = 3;
pub(super) const AUDIT: u8 = 4;
pub(super) const AUDIT_OF_DELETIONS: u8 = 5;

/// A key, and its new value or `None` to delete it.
pub(crate) type Row = (Bytes, Option<Bytes>);

/// The rows of the users, with the header and the removed certificate names.
pub fn users_range() -> (Bytes, Bytes) {
    (key(HEADER, &[]), key(AUTHORITY, &[]))
}

/// The rows of the CAs.
pub fn trust_range() -> (Bytes, Bytes) {
    (key(AUTHORITY, &[]), key(REVOCATION, &[]))
}

impl AccessTable {
    /// Reads the table of a state.
    pub fn load(view: &ReadView) -> Result<Self, StateError> {
        let mut table = Self::default();
        let bounds = (
            Bound::Included(key(HEADER, &[])),
            Bound::Excluded(key(AUDIT, &[])),
        );
        for row in view.range(bounds, Direction::Forward) {
            let (key, value) = row?;
            let read = table.read_row(&key, &value);
            read.map_err(|source| StateError::corrupt(&key, source))?;
        }
        Ok(table)
    }

    /// Adds a stored row.
    pub(crate) fn read_row(&mut self, key: &[u8], value: &[u8]) -> Result<(), DecodeError> {
        let mut reader = SliceReader::new(value, "access row");
        read_version(&mut reader)?;
        match key.get(1) {
            Some(&HEADER) if key.len() > 2 => {
                let id = key[2..].try_into().map_err(|_| reader.malformed())?;
                let id = CertificateId(u64::from_be_bytes(id));
                Arc::make_mut(&mut self.removed_certificates).insert(id);
            }
            Some(&HEADER) => {
                self.revision = reader.u64()?;
                self.user_last = UserId(reader.u32()?);
                self.was_enabled = read_flag(&mut reader)?;
            }
            Some(&USER) => self.insert(User::read(&mut reader)?),
            Some(&AUTHORITY) => {
                let authority = read_authority(&mut reader)?;
                self.trust_mut().authorities.push(authority);
            }
            Some(&REVOCATION) => {
                let revocation = read_revocation(&mut reader)?;
                let id = SerialId::of(&revocation.serial);
                self.trust_mut().revoked.insert(id, revocation);
            }
            _ => return Err(reader.malformed()),
        }
        reader.finish()
    }

    pub(super) fn header_row(&self) -> Row {
        let value = value(|out| {
            out.put_u64(self.revision);
            out.put_u32(self.user_last.0);
            out.put_u8(self.was_enabled.into());
        });
        (key(HEADER, &[]), Some(value))
    }
}

pub(super) fn user_row(id: UserId, user: Option<&User>) -> Row {
    let value = user.map(|user| value(|out| user.encode_into(out)));
    (key(USER, &id.0.to_be_bytes()), value)
}

pub(super) fn removed_certificate_row(id: CertificateId, is_removed: bool) -> Row {
    let value = is_removed.then(|| value(|_| ()));
    (key(HEADER, &id.0.to_be_bytes()), value)
}

pub(super) fn authority_row(position: usize, authority: &Authority) -> Row {
    let value = value(|out| put_authority(authority, out));
    let position = u8::try_from(position).expect("there are few CAs");
    (key(AUTHORITY, &[position]), Some(value))
}

pub(super) fn revocation_row(id: SerialId, revocation: Option<&Revocation>) -> Row {
    let value = revocation.map(|revocation| value(|out| put_revocation(revocation, out)));
    (key(REVOCATION, &id.0.to_be_bytes()), value)
}

pub(super) fn put_authority(authority: &Authority, out: &mut BytesMut) {
    out.put_u8(authority.is_trusted.into());
    put_short(&authority.certificate, out);
}

pub(super) fn read_authority(reader: &mut SliceReader<'_>) -> Result<Authority, DecodeError> {
    Ok(Authority {
        is_trusted: read_flag(reader)?,
        certificate: Bytes::copy_from_slice(reader.short()?),
    })
}

pub(super) fn put_revocation(revocation: &Revocation, out: &mut BytesMut) {
    out.put_u64(revocation.not_after);
    put_short(&revocation.serial, out);
}

pub(super) fn read_revocation(reader: &mut SliceReader<'_>) -> Result<Revocation, DecodeError> {
    Ok(Revocation {
        not_after: reader.u64()?,
        serial: Bytes::copy_from_slice(reader.short()?),
    })
}

/// Appends bytes after their length.
///
/// # Panics
/// At 64 KiB or more; the node refuses such input.
pub(super) fn put_short(bytes: &[u8], out: &mut BytesMut) {
    out.put_u16(u16::try_from(bytes.len()).expect("the node has checked the length"));
    out.put_slice(bytes);
}

pub(super) fn read_text(reader: &mut SliceReader<'_>) -> Result<String, DecodeError> {
    String::from_utf8(reader.short()?.to_vec()).map_err(|_| reader.malformed())
}

pub(super) fn read_flag(reader: &mut SliceReader<'_>) -> Result<bool, DecodeError> {
    match reader.u8()? {
        flag @ (0 | 1) => Ok(flag == 1),
        _ => Err(reader.malformed()),
    }
}

pub(super) fn put_list<T>(items: &[T], out: &mut BytesMut, put: impl Fn(&T, &mut BytesMut)) {
    out.put_u16(u16::try_from(items.len()).expect("the node has checked the count"));
    for item in items {
        put(item, out);
    }
}

pub(super) fn read_list<'a, T>(
    reader: &mut SliceReader<'a>,
    count_max: usize,
    read: impl Fn(&mut SliceReader<'a>) -> Result<T, DecodeError>,
) -> Result<Vec<T>, DecodeError> {
    let count = reader.u16()?;
    if usize::from(count) > count_max {
        return Err(reader.malformed());
    }
    (0..count).map(|_| read(reader)).collect()
}

pub(super) fn read_version(reader: &mut SliceReader<'_>) -> Result<(), DecodeError> {
    match reader.u8()? {
        VERSION => Ok(()),
        version => Err(DecodeError::Version {
            what: "access row",
            version,
        }),
    }
}

pub(super) fn key(kind: u8, rest: &[u8]) -> Bytes {
    [&[ACCESS, kind], rest].concat().into()
}

fn value(put: impl FnOnce(&mut BytesMut)) -> Bytes {
    let mut out = BytesMut::new();
    out.put_u8(VERSION);
    put(&mut out);
    out.freeze()
}
