//! The typed fields of responses.
//!
//! Unknown fields are skipped, unlike unknown options: a newer node may add fields, and no field
//! changes the meaning of the status.

use std::time::Duration;

use bytes::BytesMut;

use crate::options::{decode_millis, decode_token, encode_token, millis};
use crate::tlv::{self, TlvReader};
use crate::{
    Expiry, FrameFault, LEADER_ADDRESS_BYTES_MAX, NodeId, OptionFault, Revision, SessionToken,
};

const REVISION: u8 = 0x01;
const LEADER: u8 = 0x02;
const RETRY_AFTER: u8 = 0x03;
const TOKEN: u8 = 0x04;
const TIME_LEFT: u8 = 0x05;

/// The leader, as far as the replying node knows. Only a hint: any node accepts any request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderHint<'a> {
    /// Node id of the leader.
    pub node: NodeId,
    /// Its client address, host and port.
    pub address: &'a str,
}

/// The optional fields of a reply.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ResponseFields<'a> {
    /// Revision of the write, or of the record read.
    pub revision: Option<Revision>,
    /// The leader, sent with a refusal when another node might accept the request.
    pub leader: Option<LeaderHint<'a>>,
    /// How long to wait before another attempt; whole milliseconds on the wire, rounded up.
    pub retry_after: Option<Duration>,
    /// The log position that the request observed.
    pub token: Option<SessionToken>,
    /// The remaining TTL of the record read, if any; whole milliseconds on the wire, rounded up.
    pub time_left: Option<Duration>,
}

impl<'a> ResponseFields<'a> {
    /// Fields of a reply that only names a revision.
    pub fn with_revision(revision: Revision) -> Self {
        Self {
            revision: Some(revision),
            ..Self::default()
        }
    }

    pub(crate) fn decode(extra: &'a [u8]) -> Result<Self, FrameFault> {
        let mut fields = Self::default();
        for field in TlvReader::new(extra) {
            let (tag, value) = field.map_err(|fault| FrameFault::BadField { tag: 0, fault })?;
            fields
                .read(tag, value)
                .map_err(|fault| FrameFault::BadField { tag, fault })?;
        }
        Ok(fields)
    }

    fn read(&mut self, tag: u8, value: &'a [u8]) -> Result<(), OptionFault> {
        match tag {
            REVISION => {
                let revision = u64::from_be_bytes(tlv::fixed(value)?);
                once(&mut self.revision, Revision::new(revision))
            }
            LEADER => once(&mut self.leader, decode_leader(value)?),
            RETRY_AFTER => once(&mut self.retry_after, decode_millis(tlv::fixed(value)?)),
            TOKEN => once(&mut self.token, decode_token(value)?),
            TIME_LEFT => {
                let millis = u64::from_be_bytes(tlv::fixed(value)?);
                once(&mut self.time_left, Duration::from_millis(millis))
            }
            _ => Ok(()),
        }
    }

    pub(crate) fn encode(&self, out: &mut BytesMut) {
        if let Some(revision) = self.revision {
            tlv::put(out, REVISION, &revision.get().to_be_bytes());
        }
        if let Some(leader) = self.leader {
            let address = leader.address.as_bytes();
            assert!(
                address.len() <= LEADER_ADDRESS_BYTES_MAX,
                "leader address of {} bytes is over the limit",
                address.len()
            );
            let mut value = [0; 2 + LEADER_ADDRESS_BYTES_MAX];
            value[..2].copy_from_slice(&leader.node.get().to_be_bytes());
            value[2..2 + address.len()].copy_from_slice(address);
            tlv::put(out, LEADER, &value[..2 + address.len()]);
        }
        if let Some(retry_after) = self.retry_after {
            tlv::put(out, RETRY_AFTER, &millis(retry_after).to_be_bytes());
        }
        if let Some(token) = self.token {
            tlv::put(out, TOKEN, &encode_token(token));
        }
        if let Some(time_left) = self.time_left {
            tlv::put(out, TIME_LEFT, &Expiry::After(time_left).to_bytes());
        }
    }
}

fn once<T>(field: &mut Option<T>, value: T) -> Result<(), OptionFault> {
    match field.replace(value) {
        None => Ok(()),
        Some(_) => Err(OptionFault::Repeated),
    }
}

fn decode_leader(value: &[u8]) -> Result<LeaderHint<'_>, OptionFault> {
    let (node, address) = value.split_first_chunk().ok_or(OptionFault::BadValue)?;
    if address.len() > LEADER_ADDRESS_BYTES_MAX {
        return Err(OptionFault::BadValue);
    }
    Ok(LeaderHint {
        node: NodeId::new(u16::from_be_bytes(*node)),
        address: std::str::from_utf8(address).map_err(|_| OptionFault::BadValue)?,
    })
}
