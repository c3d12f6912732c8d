//! The request for the user of a credential. Format: docs/formats/peer.md, part 3.

use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kelp_raft::{HandleError, NODE_KIND_FIRST};
use kelp_seams::WallMillis;
use kelp_state::GroupId;
use kelp_state::access::{AccessTable, Credential, User};

use crate::replica::envelope::Envelope;

/// Kind of the message.
pub(crate) const USER_LOOKUP: u8 = NODE_KIND_FIRST + 11;

const ENVELOPE: Envelope = Envelope::new(USER_LOOKUP, "user lookup");

/// What a member's table says.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Reply {
    pub(super) revision: u64,
    /// Whether both `default` and `legacy` admit clients.
    pub(super) is_open: bool,
    /// The user of the credential, without its passwords and certificates.
    pub(super) user: Option<User>,
}

pub(super) fn encode_request(group: GroupId, credential: Credential) -> Bytes {
    let body = credential.encode().map(|body| body.to_vec().into());
    ENVELOPE.request(group, body.unwrap_or_default())
}

/// The reply of a member with `table` to the request `body`.
pub(crate) fn answer_lookup(
    table: &AccessTable,
    body: &[u8],
    wall: WallMillis,
) -> Result<Bytes, HandleError> {
    let credential = match body {
        [] => Some(Credential::Anonymous),
        body => body.try_into().ok().and_then(Credential::decode),
    };
    let credential = credential.ok_or(HandleError::Malformed("not a credential".to_owned()))?;
    let mut body = BytesMut::new();
    body.put_u64(table.revision());
    body.put_u8((table.open_users().count() == 2).into());
    if let Some(user) = table.user_of(&credential) {
        let bare = User {
            id: user.id,
            is_on: true,
            rights: Arc::clone(&user.rights),
            ..User::new(user.name())
        };
        body.put(bare.encode());
    }
    Ok(ENVELOPE.reply(wall, body.freeze()))
}

impl Reply {
    /// `None` for other bytes, such as the empty reply that a removed node gets.
    pub(super) fn decode(reply: Bytes) -> Option<Self> {
        let mut body = ENVELOPE.reply_body(reply).ok()?;
        Some(Self {
            revision: body.try_get_u64().ok()?,
            is_open: body.try_get_u8().ok().filter(|flag| *flag <= 1)? == 1,
            user: match &body[..] {
                [] => None,
                user => Some(User::decode(user).ok()?),
            },
        })
    }
}

/// Reads any bytes as a request and as a reply, for the fuzzer.
pub(crate) fn read_any_lookup(bytes: &[u8]) {
    let table = AccessTable::default();
    drop(answer_lookup(&table, bytes, WallMillis::new(0)));
    drop(Reply::decode(Bytes::copy_from_slice(bytes)));
}

#[cfg(test)]
mod tests {
    use kelp_raft::PeerRequest;
    use kelp_state::access::UserId;
    use proptest::prelude::*;

    use super::*;

    fn exchange(credential: Credential) -> (Bytes, Bytes) {
        let request = encode_request(GroupId::new(0), credential);
        let body = PeerRequest::decode(request.clone()).unwrap().body;
        let reply = answer_lookup(&AccessTable::default(), &body, WallMillis::new(7));
        (request, reply.unwrap())
    }

    #[test]
    fn a_reply_has_the_rights_of_the_user_and_none_of_its_credentials() {
        let (request, reply) = exchange(Credential::Node);
        crate::golden::check("user_lookup_request.bin", &request);
        crate::golden::check("user_lookup_reply.bin", &reply);
        let reply = Reply::decode(reply).unwrap();
        assert_eq!((reply.revision, reply.is_open), (0, true));
        let (user, table) = (reply.user.unwrap(), AccessTable::default());
        assert_eq!(user.rights, table.user("admin").unwrap().rights);
        assert_eq!(user.certificates, [] as [String; 0]);

        let id_of = |credential| Some(Reply::decode(exchange(credential).1).unwrap().user?.id);
        let (user, password) = (UserId::ADMIN, 1);
        assert_eq!(id_of(Credential::Password { user, password }), None);
        assert_eq!(id_of(Credential::Anonymous), Some(UserId::DEFAULT));
    }

    proptest! {
        #[test]
        fn a_damaged_message_causes_no_panic(at: prop::sample::Index, byte: u8, is_cut: bool) {
            let mut reply = exchange(Credential::Node).1.to_vec();
            let at = at.index(reply.len());
            reply[at] = byte;
            reply.truncate(if is_cut { at } else { reply.len() });
            read_any_lookup(&reply);
        }
    }
}
