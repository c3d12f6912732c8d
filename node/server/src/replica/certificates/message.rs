//! The requests about a member's certificate. Format: docs/formats/peer.md, part 3.

use bytes::Bytes;
use kelp_raft::NODE_KIND_FIRST;
use kelp_seams::WallMillis;
use kelp_state::GroupId;

use crate::replica::envelope::{Envelope, MessageError};

/// Kind of the message.
pub(crate) const CERTIFICATES: u8 = NODE_KIND_FIRST + 10;

const ENVELOPE: Envelope = Envelope::new(CERTIFICATES, "message about a certificate");

/// TLS carries no longer chain either.
const TEXT_BYTES_MAX: usize = 128 << 10;

/// What a member is asked for. Each answer is a chain in PEM form, or the reason for a refusal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Request {
    /// The chain that it presents.
    Describe,
    /// A certificate for the sender. The text has its new public key, then its current chain.
    Sign(String),
    /// That it renews its certificate now.
    Renew,
}

pub(super) fn encode_request(group: GroupId, request: &Request) -> Bytes {
    let body = match request {
        Request::Describe => join(0, ""),
        Request::Sign(text) => join(1, text),
        Request::Renew => join(2, ""),
    };
    ENVELOPE.request(group, body)
}

pub(super) fn decode_request(body: &[u8]) -> Result<Request, MessageError> {
    match split(body)? {
        (0, "") => Ok(Request::Describe),
        (1, text) => Ok(Request::Sign(text.to_owned())),
        (2, "") => Ok(Request::Renew),
        _ => Err(ENVELOPE.malformed()),
    }
}

pub(super) fn encode_reply(wall: WallMillis, answer: &Result<String, String>) -> Bytes {
    let body = match answer {
        Ok(chain) => join(0, chain),
        Err(refusal) => join(1, refusal),
    };
    ENVELOPE.reply(wall, body)
}

pub(super) fn decode_reply(reply: Bytes) -> Result<Result<String, String>, MessageError> {
    let body = ENVELOPE.reply_body(reply)?;
    match split(&body)? {
        (0, chain) => Ok(Ok(chain.to_owned())),
        (1, refusal) => Ok(Err(refusal.to_owned())),
        _ => Err(ENVELOPE.malformed()),
    }
}

/// Decodes any bytes as a request and as a reply, for fuzzing.
pub(crate) fn read_any(bytes: &Bytes) {
    if let Ok(request) = decode_request(bytes) {
        assert!(encode_request(GroupId::new(0), &request).ends_with(bytes));
    }
    drop(decode_reply(bytes.clone()));
}

fn join(code: u8, text: &str) -> Bytes {
    [&[code], text.as_bytes()].concat().into()
}

fn split(body: &[u8]) -> Result<(u8, &str), MessageError> {
    let parts = body
        .split_first()
        .filter(|(_, text)| text.len() <= TEXT_BYTES_MAX);
    let (code, text) = parts.ok_or(ENVELOPE.malformed())?;
    let text = str::from_utf8(text).map_err(|_| ENVELOPE.malformed())?;
    Ok((*code, text))
}

#[cfg(test)]
mod tests {
    use kelp_raft::PeerRequest;
    use proptest::prelude::*;

    use super::*;
    use crate::golden;

    const GROUP: GroupId = GroupId::new(0);

    #[test]
    fn messages_have_the_golden_bytes_and_are_read_back() {
        let requests = [
            Request::Describe,
            Request::Sign("pem".to_owned()),
            Request::Renew,
        ];
        let encoded = requests
            .each_ref()
            .map(|request| encode_request(GROUP, request));
        golden::check("certificates_requests.bin", &encoded.concat());
        for (request, encoded) in requests.into_iter().zip(encoded) {
            let body = PeerRequest::decode(encoded).unwrap().body;
            assert_eq!(decode_request(&body), Ok(request));
        }
        let answers = [Ok("pem".to_owned()), Err("no".to_owned())];
        let encoded = answers
            .each_ref()
            .map(|answer| encode_reply(WallMillis::new(5), answer));
        golden::check("certificates_replies.bin", &encoded.concat());
        assert_eq!(encoded.map(|reply| decode_reply(reply).unwrap()), answers);
        assert!(decode_request(&join(1, &"x".repeat(TEXT_BYTES_MAX + 1))).is_err());
    }

    proptest! {
        #[test]
        fn only_what_was_encoded_is_decoded(code in 0..4_u8, rest in any::<Vec<u8>>()) {
            let body = [&[code], rest.as_slice()].concat();
            if let Ok(request) = decode_request(&body) {
                prop_assert!(encode_request(GROUP, &request).ends_with(&body));
            }
            prop_assert!(decode_reply(body.into()).is_err() || code == 1);
        }
    }
}
