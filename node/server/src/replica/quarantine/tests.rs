//! Tests the notice encoding, and that alarms clear when their member returns.

use bytes::Bytes;
use kelp_raft::PeerRequest;
use kelp_seams::WallMillis;
use kelp_state::{Boot, GroupId, NodeId};
use kelp_storage::{Damage, Quarantine};
use proptest::prelude::*;

use super::notice::decode_reply;
use super::*;
use crate::golden;

fn notice(node: u16, boot: u64) -> Notice {
    let damage = Damage {
        kind: DamageKind::Corrupt,
        path: "/data/000012.sst".into(),
        offset: 4096,
        fault: "a block does not match its check".to_owned(),
    };
    Notice {
        node: NodeId::new(node),
        boot: Boot::new(boot),
        quarantine: Quarantine::new(&damage, WallMillis::new(1_796_083_200_000)),
    }
}

fn body_of(notice: &Notice) -> Bytes {
    let request = encode_request(GroupId::new(0), notice);
    PeerRequest::decode(request).unwrap().body
}

#[test]
fn the_message_has_its_golden_bytes() {
    let request = encode_request(GroupId::new(0), &notice(2, 7));
    golden::check("quarantined_request.bin", &request);
    let reply = encode_reply(WallMillis::new(1_796_083_200_001), Boot::new(9));
    golden::check("quarantined_reply.bin", &reply);
    assert_eq!(decode_reply(reply), Ok(Boot::new(9)));
}

proptest! {
    #[test]
    fn notices_survive(
        node: u16,
        boot: u64,
        unreadable: bool,
        offset: u64,
        name in "[a-z0-9.]{1,300}",
        fault: String,
        millis: u64,
    ) {
        let kind = if unreadable { DamageKind::Unreadable } else { DamageKind::Corrupt };
        let damage = Damage { kind, path: name.into(), offset, fault };
        let notice = Notice {
            node: NodeId::new(node),
            boot: Boot::new(boot),
            quarantine: Quarantine::new(&damage, WallMillis::new(millis)),
        };
        prop_assert_eq!(decode_request(&body_of(&notice)), Ok(notice));
    }

    #[test]
    fn arbitrary_bytes_never_panic(bytes: Vec<u8>, cut in 0..80_usize) {
        let _ = decode_request(&Bytes::from(bytes.clone()));
        let _ = decode_reply(Bytes::from(bytes));
        let whole = body_of(&notice(2, 7));
        prop_assert!(decode_request(&whole.slice(..cut.min(whole.len() - 1))).is_err());
    }
}

#[test]
fn an_alarm_is_new_once_and_ends_when_its_member_is_back() {
    let alarms = Alarms::new(NodeId::new(1));
    assert!(alarms.raise(&notice(2, 7)));
    assert!(!alarms.raise(&notice(2, 7)), "it is known");
    alarms.runs(NodeId::new(2), Boot::new(7));
    assert_eq!(alarms.raised(), [notice(2, 7)], "it has not ended yet");
    alarms.runs(NodeId::new(2), Boot::new(8));
    assert_eq!(alarms.raised(), []);
    assert!(!alarms.raise(&notice(2, 7)), "the news is old");
    assert!(alarms.raise(&notice(2, 8)), "it happened again");
}

#[test]
fn a_node_keeps_no_alarm_about_itself_or_non_members() {
    let alarms = Alarms::new(NodeId::new(1));
    assert!(!alarms.raise(&notice(1, 7)));
    assert!(alarms.raise(&notice(2, 1)));
    assert!(alarms.raise(&notice(9, 1)));
    alarms.keep(|node| node != NodeId::new(9));
    assert_eq!(alarms.raised(), [notice(2, 1)]);
}
