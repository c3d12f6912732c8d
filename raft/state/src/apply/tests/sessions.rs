//! Session limits. General behaviour is tested in `against_model`.

use super::*;

fn identified(operation: &Operation, session: SessionId, sequence: u64, floor: u64) -> Command {
    Command {
        identity: Some(CommandIdentity {
            session,
            sequence,
            floor,
        }),
        ..operation.command(0)
    }
}

fn open(replica: &mut Replica) -> SessionId {
    let replies = replica.run(&[Operation::OpenSession]);
    SessionId::new(replies[0].revision.get())
}

/// Keys of sessions and of their replies.
fn kept(replica: &Replica) -> usize {
    let is_kept = |(key, _): &(Bytes, Bytes)| key.starts_with(&[3, 2]);
    replica.dump().iter().filter(|entry| is_kept(entry)).count()
}

#[test]
fn copies_of_a_command_are_executed_once_also_after_a_restart() {
    let mut replica = Replica::new();
    replica.execute(&[]);
    let session = open(&mut replica);
    let command = identified(&append("k", "x"), session, 1, 1);
    let first = replica.execute(&[command.clone(), command.clone()]);
    assert_eq!(first[0], first[1]);
    assert_eq!(first[0].value, "1");
    replica.restart();
    assert_eq!(replica.execute(&[command])[0], first[0]);
}

#[test]
fn replies_are_kept_until_the_client_has_them() {
    let mut replica = Replica::new();
    replica.execute(&[]);
    let session = open(&mut replica);
    for sequence in 1..=10 {
        let command = identified(&append("k", "x"), session, sequence, 1);
        replica.execute(&[command]);
    }
    assert_eq!(kept(&replica), 1 + 10);
    let command = identified(&append("k", "x"), session, 11, 10);
    replica.execute(&[command]);
    assert_eq!(kept(&replica), 1 + 2);
    let late = identified(&append("k", "x"), session, 9, 9);
    let replies = replica.execute(&[late]);
    assert_eq!(replies, [status(ReplyStatus::ExecutedForgotten)]);
    let close = Operation::CloseSession { session };
    replica.execute(&[close.command(0)]);
    assert_eq!(kept(&replica), 0);
    let replies = replica.execute(&[identified(&append("k", "x"), session, 12, 12)]);
    assert_eq!(replies, [status(ReplyStatus::SessionExpired)]);
}

#[test]
fn long_answers_are_kept_within_limits_and_the_others_as_done() {
    let mut replica = Replica::new();
    let value = vec![1; SESSION_REPLY_BYTES_MAX];
    let one_more = [&value[..], b"x"].concat();
    replica.run(&[set("long", value), set("longer", one_more)]);
    let session = open(&mut replica);
    let longer = identified(&get("longer"), session, 1, 1);
    let replies = replica.execute(&[longer.clone(), longer]);
    assert_eq!(replies[0].value.len(), SESSION_REPLY_BYTES_MAX + 1);
    assert_eq!(replies[1].status, ReplyStatus::ExecutedForgotten);

    let fit = u64::from(SESSION_LONG_BYTES_MAX) / 4_096;
    let gets: Vec<_> = (2..=fit + 2)
        .map(|sequence| identified(&get("long"), session, sequence, 2))
        .collect();
    replica.execute(&gets);
    let again = replica.execute(&gets);
    let statuses = statuses(&again);
    let (last, before) = statuses.split_last().unwrap();
    assert_eq!(*last, ReplyStatus::ExecutedForgotten);
    assert!(before.iter().all(|status| *status == ReplyStatus::Ok));

    // Acknowledged replies free the budget.
    let next = identified(&get("long"), session, fit + 3, fit + 3);
    let replies = replica.execute(&[next.clone(), next]);
    assert_eq!(replies[0], replies[1]);
}

#[test]
fn the_least_recently_used_session_is_evicted() {
    let mut replica = Replica::new();
    replica.execute(&[]);
    let [oldest, used] = [(); 2].map(|()| open(&mut replica));
    let more = vec![Operation::OpenSession.command(0); SESSIONS_MAX / 2 - 1];
    replica.execute(&more);
    let touch = |sequence| identified(&append("k", "x"), used, sequence, sequence);
    replica.execute(&[touch(1)]);
    replica.execute(&more);
    assert_eq!(replica.execute(&[touch(2)])[0].status, ReplyStatus::Ok);
    let replies = replica.execute(&[identified(&append("k", "x"), oldest, 1, 1)]);
    assert_eq!(replies[0].status, ReplyStatus::Ok, "all of them just fit");
    let one_more = Operation::OpenSession.command(0);
    replica.execute(&[one_more]);
    assert_eq!(kept(&replica), SESSIONS_MAX + 2);
    replica.restart();
    for session in [oldest, used] {
        let command = identified(&append("k", "x"), session, 3, 3);
        assert_eq!(replica.execute(&[command])[0].status, ReplyStatus::Ok);
    }
}

#[test]
fn the_record_of_a_session_bounds_its_replies() {
    let mut replica = Replica::new();
    replica.execute(&[]);
    let session = open(&mut replica);
    let check = |replica: &Replica| {
        let record = replica.applier.sessions.get(session).unwrap();
        let mut has_reply = false;
        for (key, _) in replica.dump() {
            if let Ok(StateKey::SessionReply { sequence, .. }) = StateKey::decode(&key) {
                assert!(
                    (record.floor..=record.highest).contains(&sequence),
                    "{sequence}: {record:?}"
                );
                has_reply = true;
            }
        }
        assert_eq!(has_reply, record.floor <= record.highest, "{record:?}");
    };
    check(&replica);
    // The command 9,000 is too far ahead, and only raises the floor.
    for (sequence, floor) in [(3, 1), (2, 1), (5, 3), (1, 1), (9_000, 7), (8, 20)] {
        replica.execute(&[identified(&append("k", "x"), session, sequence, floor)]);
        check(&replica);
    }
}
