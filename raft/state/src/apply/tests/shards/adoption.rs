//! Sessions that one shard opens and another is sent.

use super::*;
use crate::model::SESSIONS_MAX;

fn open(replica: &mut Replica) -> SessionId {
    SessionId::new(replica.run(&[Operation::OpenSession])[0].revision.get())
}

/// The value of `key` after one increment, or the refusal.
fn add(replica: &mut Replica, key: &'static str, session: SessionId) -> Result<Bytes, ReplyStatus> {
    let mut command = increment(key, 1, Expiry::Never).command(0);
    command.identity = Some(CommandIdentity {
        session,
        sequence: 5_000,
        floor: 5_000,
    });
    let reply = replica.execute(&[command]).remove(0);
    (reply.status == ReplyStatus::Ok)
        .then_some(reply.value)
        .ok_or(reply.status)
}

#[test]
fn a_session_of_another_shard_executes_once_and_only_its_origin_closes_it() {
    let mut parent = Replica::planned();
    let closed = open(&mut parent);
    assert_eq!(add(&mut parent, "a", closed), Ok("1".into()));
    parent.run(&[Operation::CloseSession { session: closed }]);
    let mut child = parent.fork();
    parent.commit(&mut child);
    assert_eq!(
        add(&mut child, "a", closed),
        Err(ReplyStatus::SessionExpired)
    );
    let (session, of_child) = (open(&mut parent), open(&mut child));
    for _ in 0..2 {
        assert_eq!(add(&mut child, "a", session), Ok("2".into()));
        assert_eq!(add(&mut parent, "b", of_child), Ok("1".into()));
        child.run(&[session, of_child].map(|session| Operation::CloseSession { session }));
        child.restart();
    }
    assert_eq!(
        add(&mut child, "a", of_child),
        Err(ReplyStatus::SessionExpired)
    );
}

#[test]
fn an_evicted_session_is_not_taken_again_but_a_newer_one_is() {
    let mut parent = Replica::planned();
    let mut child = parent.fork();
    parent.commit(&mut child);
    let [evicted, newer] = [(); 2].map(|()| open(&mut parent));
    assert_eq!(add(&mut child, "a", evicted), Ok("1".into()));
    for _ in 0..2 {
        child.execute(&vec![Operation::OpenSession.command(0); SESSIONS_MAX / 2]);
    }
    assert_eq!(
        add(&mut child, "a", evicted),
        Err(ReplyStatus::SessionExpired)
    );
    assert_eq!(add(&mut child, "a", newer), Ok("2".into()));
    let (_, bound) = child
        .view()
        .bounds_of_all_sessions()
        .unwrap()
        .pop_first()
        .unwrap();
    assert_eq!(bound, newer.get().to_be_bytes()[..]);
}
