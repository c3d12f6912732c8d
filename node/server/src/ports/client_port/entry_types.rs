//! Refuses a scan or watch whose reply has an entry that the client cannot read.
//!
//! An entry without a value has a type instead. Leaving it out would hide a key, and sending it
//! without the type would show an empty value or a deletion. The node that has the client's hello
//! decides, so a relayed session takes every type that its request asks for.

use kelp_wire::{
    DecodeResponse, FrameLimits, Opcode, ScanEntries, Status, WatchChanges, WithoutValue,
    decode_response,
};

use super::answer::wrong_type_text;
use super::session::RequestMark;

/// The status and the text of the refusal, if the client cannot read an entry of this type.
pub(super) fn check(mark: RequestMark, kind: Option<WithoutValue>) -> Result<(), (Status, String)> {
    let (status, cause) = match kind {
        Some(WithoutValue::Collection(collection)) if !mark.is_redis => {
            (Status::BadRequest, wrong_type_text(collection.name()))
        }
        Some(WithoutValue::String) if !(mark.is_redis && mark.takes_omitted) => (
            Status::TooLarge,
            "the value of a string is too long for this client, or was overwritten since"
                .to_owned(),
        ),
        _ => return Ok(()),
    };
    // After this status, the client of a watch reads the keys again. That mends an overwritten value.
    let is_watch = mark.opcode == Opcode::Watch;
    Err((
        if is_watch {
            Status::RevisionGone
        } else {
            status
        },
        format!("{cause}, and this client takes no key without its value; upgrade the client"),
    ))
}

/// Like [`check`], for the frames of a successful reply that another shard has sent.
pub(super) fn check_relayed(mark: RequestMark, mut reply: &[u8]) -> Result<(), (Status, String)> {
    if mark.takes_omitted || !matches!(mark.opcode, Opcode::Scan | Opcode::Watch) {
        return Ok(());
    }
    // A long entry spans frames.
    let mut value = Vec::new();
    while let Ok(DecodeResponse::Frame { consumed, response }) =
        decode_response(reply, &FrameLimits::FULL)
    {
        value.extend_from_slice(response.value);
        reply = &reply[consumed..];
    }
    if mark.opcode == Opcode::Scan {
        let mut entries = ScanEntries::new(&value).typed().flatten();
        entries.try_for_each(|(_, kind)| check(mark, kind))
    } else {
        let mut changes = WatchChanges::new(&value).typed().flatten();
        changes.try_for_each(|(_, kind)| check(mark, kind))
    }
}
