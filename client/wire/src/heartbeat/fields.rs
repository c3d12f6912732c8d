//! The heartbeat fields after the version byte, in wire order.

use bytes::{BufMut, BytesMut};

use super::{
    Heartbeat, HeartbeatEcho, HeartbeatKeyId, HeartbeatRole, HeartbeatStamp,
    SOFTWARE_VERSION_BYTES_MAX,
};
use crate::{ClusterId, NodeId};

/// Presence bits of the optional fields. Absent fields are zero; unknown bits are ignored.
const COMMITTED: u8 = 0x01;
const APPLIED: u8 = 0x02;
const SYNC_AGE: u8 = 0x04;
const SYNC_P99: u8 = 0x08;
const DISK_FREE: u8 = 0x10;
const MEMORY: u8 = 0x20;
const ECHO: u8 = 0x40;

/// A cursor over the unread bytes.
pub(super) struct Fields<'a>(pub(super) &'a [u8]);

impl<'a> Fields<'a> {
    /// Decodes all fields; `None` if they are truncated or the software version is invalid.
    pub(super) fn heartbeat(mut self) -> Option<Heartbeat<'a>> {
        let present = self.u8()?;
        let has = |bit| present & bit != 0;
        Some(Heartbeat {
            interval_millis: self.u16()?,
            cluster: ClusterId::new(self.array()?),
            group: self.u32()?,
            node: NodeId::new(self.u16()?),
            role: HeartbeatRole::from_byte(self.u8()?),
            key: HeartbeatKeyId::new(self.array()?),
            boot: self.u64()?,
            sequence: self.u64()?,
            sent: self.stamp()?,
            term: self.u64()?,
            committed: self.u64().map(|index| has(COMMITTED).then_some(index))?,
            applied: self.u64().map(|index| has(APPLIED).then_some(index))?,
            sync_age_millis: self.u32().map(|age| has(SYNC_AGE).then_some(age))?,
            sync_p99_micros: self.u32().map(|time| has(SYNC_P99).then_some(time))?,
            disk_free_bytes: self.u64().map(|bytes| has(DISK_FREE).then_some(bytes))?,
            memory_bytes: self.u64().map(|bytes| has(MEMORY).then_some(bytes))?,
            echo: self.echo().map(|echo| has(ECHO).then_some(echo))?,
            software_version: self.software_version()?,
        })
    }

    fn echo(&mut self) -> Option<HeartbeatEcho> {
        Some(HeartbeatEcho {
            boot: self.u64()?,
            sequence: self.u64()?,
            sent: self.stamp()?,
            received_wall_millis: self.u64()?,
            held_nanos: self.u64()?,
            received: self.u16()?,
            window: self.u16()?,
        })
    }

    fn stamp(&mut self) -> Option<HeartbeatStamp> {
        Some(HeartbeatStamp {
            monotonic_nanos: self.u64()?,
            wall_millis: self.u64()?,
        })
    }

    fn software_version(&mut self) -> Option<&'a str> {
        let length = usize::from(self.u8()?);
        if length > SOFTWARE_VERSION_BYTES_MAX {
            return None;
        }
        std::str::from_utf8(self.0.get(..length)?).ok()
    }

    fn u8(&mut self) -> Option<u8> {
        self.array().map(|[byte]| byte)
    }

    fn u16(&mut self) -> Option<u16> {
        self.array().map(u16::from_be_bytes)
    }

    fn u32(&mut self) -> Option<u32> {
        self.array().map(u32::from_be_bytes)
    }

    fn u64(&mut self) -> Option<u64> {
        self.array().map(u64::from_be_bytes)
    }

    #[inline]
    fn array<const LENGTH: usize>(&mut self) -> Option<[u8; LENGTH]> {
        let (taken, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(*taken)
    }
}

/// Appends all fields but the name of the software version.
pub(super) fn put(out: &mut BytesMut, heartbeat: &Heartbeat<'_>) {
    out.put_u8(present(heartbeat));
    out.put_u16(heartbeat.interval_millis);
    out.put_slice(heartbeat.cluster.as_bytes());
    out.put_u32(heartbeat.group);
    out.put_u16(heartbeat.node.get());
    out.put_u8(heartbeat.role as u8);
    out.put_slice(heartbeat.key.as_bytes());
    out.put_u64(heartbeat.boot);
    out.put_u64(heartbeat.sequence);
    put_stamp(out, heartbeat.sent);
    out.put_u64(heartbeat.term);
    out.put_u64(heartbeat.committed.unwrap_or(0));
    out.put_u64(heartbeat.applied.unwrap_or(0));
    out.put_u32(heartbeat.sync_age_millis.unwrap_or(0));
    out.put_u32(heartbeat.sync_p99_micros.unwrap_or(0));
    out.put_u64(heartbeat.disk_free_bytes.unwrap_or(0));
    out.put_u64(heartbeat.memory_bytes.unwrap_or(0));
    put_echo(out, &heartbeat.echo.unwrap_or_default());
}

fn present(heartbeat: &Heartbeat<'_>) -> u8 {
    let bit = |present: bool, bit: u8| if present { bit } else { 0 };
    bit(heartbeat.committed.is_some(), COMMITTED)
        | bit(heartbeat.applied.is_some(), APPLIED)
        | bit(heartbeat.sync_age_millis.is_some(), SYNC_AGE)
        | bit(heartbeat.sync_p99_micros.is_some(), SYNC_P99)
        | bit(heartbeat.disk_free_bytes.is_some(), DISK_FREE)
        | bit(heartbeat.memory_bytes.is_some(), MEMORY)
        | bit(heartbeat.echo.is_some(), ECHO)
}

fn put_stamp(out: &mut BytesMut, stamp: HeartbeatStamp) {
    out.put_u64(stamp.monotonic_nanos);
    out.put_u64(stamp.wall_millis);
}

fn put_echo(out: &mut BytesMut, echo: &HeartbeatEcho) {
    out.put_u64(echo.boot);
    out.put_u64(echo.sequence);
    put_stamp(out, echo.sent);
    out.put_u64(echo.received_wall_millis);
    out.put_u64(echo.held_nanos);
    out.put_u16(echo.received);
    out.put_u16(echo.window);
}
