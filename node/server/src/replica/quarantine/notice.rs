//! The peer message that reports a quarantined member.
//!
//! Format: docs/formats/peer.md, part 3.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kelp_raft::NODE_KIND_FIRST;
use kelp_seams::WallMillis;
use kelp_state::{Boot, GroupId, NodeId};
use kelp_storage::{Damage, DamageKind, Quarantine};

use crate::replica::envelope::{Envelope, MessageError};

/// Kind of the message.
pub(crate) const QUARANTINED: u8 = NODE_KIND_FIRST + 3;

const ENVELOPE: Envelope = Envelope::new(QUARANTINED, "notice of a quarantine");

const CORRUPT: u8 = 1;
const UNREADABLE: u8 = 2;
const DIVERGED: u8 = 3;

/// The longest name of a file and the longest fault, as the marker has them.
const FILE_BYTES_MAX: usize = 255;
const FAULT_BYTES_MAX: usize = 1024;

/// A member that was stopped by damage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Notice {
    pub(crate) node: NodeId,
    /// The boot that was quarantined. A later boot is healthy.
    pub(crate) boot: Boot,
    pub(crate) quarantine: Quarantine,
}

pub(crate) fn encode_request(group: GroupId, notice: &Notice) -> Bytes {
    let Quarantine { damage, found_at } = &notice.quarantine;
    let file = damage.path.to_string_lossy();
    let mut body = BytesMut::with_capacity(64 + file.len() + damage.fault.len());
    body.put_u16(notice.node.get());
    body.put_u64(notice.boot.get());
    body.put_u8(match damage.kind {
        DamageKind::Corrupt => CORRUPT,
        DamageKind::Unreadable => UNREADABLE,
        DamageKind::Diverged => DIVERGED,
    });
    body.put_u64(found_at.get());
    body.put_u64(damage.offset);
    put_text(&mut body, &file);
    put_text(&mut body, &damage.fault);
    ENVELOPE.request(group, body.freeze())
}

/// The notice in the body of a request.
pub(crate) fn decode_request(body: &Bytes) -> Result<Notice, MessageError> {
    decode_body(body.clone()).ok_or(ENVELOPE.malformed())
}

fn decode_body(mut body: Bytes) -> Option<Notice> {
    let node = NodeId::new(body.try_get_u16().ok()?);
    let boot = Boot::new(body.try_get_u64().ok()?);
    let kind = match body.try_get_u8().ok()? {
        CORRUPT => DamageKind::Corrupt,
        UNREADABLE => DamageKind::Unreadable,
        DIVERGED => DamageKind::Diverged,
        _ => return None,
    };
    let found_at = WallMillis::new(body.try_get_u64().ok()?);
    let offset = body.try_get_u64().ok()?;
    let path = take_text(&mut body, FILE_BYTES_MAX)?.into();
    let fault = take_text(&mut body, FAULT_BYTES_MAX)?;
    let damage = Damage {
        kind,
        path,
        offset,
        fault,
    };
    body.is_empty().then_some(Notice {
        node,
        boot,
        quarantine: Quarantine { damage, found_at },
    })
}

/// The reply carries the responder's boot. A later boot of the reported node ends the alarm.
pub(crate) fn encode_reply(wall: WallMillis, boot: Boot) -> Bytes {
    ENVELOPE.reply(wall, Bytes::copy_from_slice(&boot.get().to_be_bytes()))
}

pub(crate) fn decode_reply(reply: Bytes) -> Result<Boot, MessageError> {
    let body = ENVELOPE.reply_body(reply)?;
    let boot = <[u8; 8]>::try_from(&body[..]).map_err(|_| ENVELOPE.malformed())?;
    Ok(Boot::new(u64::from_be_bytes(boot)))
}

fn put_text(body: &mut BytesMut, text: &str) {
    let length = u16::try_from(text.len()).expect("markers bound their texts far below");
    body.put_u16(length);
    body.put_slice(text.as_bytes());
}

fn take_text(body: &mut Bytes, bytes_max: usize) -> Option<String> {
    let length = usize::from(body.try_get_u16().ok()?);
    if length > bytes_max || length > body.len() {
        return None;
    }
    String::from_utf8(body.split_to(length).into()).ok()
}
