//! The answers of a healthy cluster of three, for the tests of this crate and of those above it.
//! The fixtures under `cfg(test)` are for this crate alone.

pub mod certs;

use crate::cluster_view::Answer;
use crate::status_report::{ReportedHeartbeat, ReportedMember, ReportedRole, StatusReport};

pub(crate) fn member(id: u16) -> ReportedMember {
    let port = 4790 + 10 * id;
    ReportedMember {
        id,
        name: format!("n{id}"),
        voter: true,
        client: format!("127.0.0.1:{port}"),
        peer: format!("127.0.0.1:{}", port + 1),
        http: format!("127.0.0.1:{}", port + 2),
    }
}

pub(crate) fn heard(peer: u16) -> ReportedHeartbeat {
    ReportedHeartbeat {
        peer,
        state: "arriving".to_owned(),
        age_ms: Some(30 + u64::from(peer)),
        round_trip_us: Some(185),
        lost_permille: Some(12),
        clock_offset_ms: Some(1),
        ..ReportedHeartbeat::default()
    }
}

pub fn up(id: u16, leader: Option<u16>) -> Answer {
    let role = if leader == Some(id) {
        ReportedRole::Leader
    } else {
        ReportedRole::Follower
    };
    Answer {
        member: member(id),
        report: Some(StatusReport {
            cluster_id: "c".to_owned(),
            node: id,
            role,
            term: 3,
            voted_for: leader,
            leader,
            leader_contact_ms: Some(40),
            last_log: Some(12),
            committed: Some(12),
            applied: Some(12 - u64::from(id)),
            members: (1..=3).map(member).collect(),
            members_since: Some(0),
            heartbeats: (1..=3).filter(|peer| *peer != id).map(heard).collect(),
            hears_leader: leader.is_some(),
            version: "0.4.0".to_owned(),
            ..StatusReport::default()
        }),
        failure: None,
        reported: Vec::new(),
    }
}

/// Like [`up`], after `change` to its report.
#[cfg(test)]
pub(crate) fn up_with(
    id: u16,
    leader: Option<u16>,
    change: impl FnOnce(&mut StatusReport),
) -> Answer {
    let mut answer = up(id, leader);
    change(answer.report.as_mut().expect("it is up"));
    answer
}
