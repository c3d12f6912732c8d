//! The numbers of relaying nodes.

use super::*;

/// Of the key `a`.
const CANCEL: Operation = Operation::Cancel { slot: 15_495 };

fn opening() -> Command {
    Command {
        flags: CommandHead::NUMBERED,
        ..Operation::OpenSession.command(0)
    }
}

fn opened() -> (Replica, SessionId) {
    let mut replica = Replica::planned();
    replica.run(&[raise(first_with(Rules::has_numbered_commands))]);
    let session = SessionId::new(replica.execute(&[opening()])[0].revision.get());
    (replica, session)
}

fn numbered(session: SessionId, sequence: u64, operation: &Operation) -> Command {
    operation.command(0).numbered(Some(CommandIdentity {
        session,
        sequence,
        floor: 1,
    }))
}

fn under(
    replica: &mut Replica,
    session: SessionId,
    sequence: u64,
    operation: &Operation,
) -> CommandReply {
    replica
        .execute(&[numbered(session, sequence, operation)])
        .remove(0)
}

#[test]
fn a_cancel_returns_the_reply_or_stops_a_late_copy() {
    let ((mut parent, session), add) = (opened(), redis("incr a"));
    assert_eq!(under(&mut parent, session, 1, &add).value, ":1\r\n");
    assert_eq!(
        under(&mut parent, session, 2, &CANCEL).status,
        ReplyStatus::Cancelled
    );
    let mut child = parent.fork();
    parent.commit(&mut child);
    assert_eq!(under(&mut child, session, 1, &CANCEL).value, ":1\r\n");
    assert_eq!(
        under(&mut child, session, 2, &add).status,
        ReplyStatus::Cancelled
    );
    assert_eq!(under(&mut child, session, 3, &add).value, ":2\r\n");
    assert_eq!(
        under(&mut parent, session, 3, &CANCEL).status,
        ReplyStatus::Moved
    );
}

#[test]
fn a_try_that_would_block_leaves_its_number_free() {
    let ((mut replica, session), pop) = (opened(), redis("blpop a 0"));
    assert_eq!(
        under(&mut replica, session, 1, &pop).status,
        ReplyStatus::NotFound
    );
    replica.run(&[redis("rpush a x y")]);
    for operation in [&pop, &pop, &CANCEL] {
        assert!(
            under(&mut replica, session, 1, operation)
                .value
                .ends_with(b"x\r\n")
        );
    }
}

#[test]
fn only_a_pop_keeps_a_reply_over_64_kib() {
    let ((mut replica, session), long) = (opened(), "v".repeat(100 << 10));
    let mut push = request("rpush a");
    push.commands[0].push(long.clone().into());
    let request = push.encode();
    replica.run(&[Operation::Redis { request }, set("{a}s", long)]);
    let popped = under(&mut replica, session, 1, &redis("lpop a"));
    under(&mut replica, session, 2, &redis("getdel {a}s"));
    replica.restart();
    assert!(is_digest(&popped));
    assert_eq!(under(&mut replica, session, 1, &CANCEL).value, popped.value);
    assert_eq!(
        under(&mut replica, session, 2, &CANCEL).status,
        ReplyStatus::ExecutedForgotten
    );
}

#[test]
fn a_staged_copy_can_be_cancelled_and_a_removal_that_has_begun_cannot() {
    let (mut replica, session) = opened();
    for field in 0..150 {
        replica.run(&[redis(&format!("hset a {field} {}", "v".repeat(1 << 15)))]);
    }
    for _ in 0..11 {
        replica.run(&vec![redis("xadd {a}s * f v"); 1_000]);
    }
    replica.run(&[
        redis("xgroup create {a}s g 0"),
        redis("xreadgroup group g c streams {a}s >"),
    ]);
    for (sequence, line, status) in [
        (1, "kelp.stage state copy a {a}1", ReplyStatus::Cancelled),
        (
            2,
            "kelp.stage state xgroup delconsumer {a}s g c",
            ReplyStatus::ExecutedForgotten,
        ),
    ] {
        let mut step = request(line);
        step.commands[0][1] = Bytes::new();
        let step = Operation::Redis {
            request: step.encode(),
        };
        assert!(
            under(&mut replica, session, sequence, &step)
                .value
                .starts_with(b"*1")
        );
        for operation in [&CANCEL, &step] {
            assert_eq!(
                under(&mut replica, session, sequence, operation).status,
                status
            );
        }
    }
}

#[test]
fn clients_and_nodes_cannot_use_each_others_sessions() {
    let ((mut replica, session), add) = (opened(), redis("incr a"));
    let of_client = SessionId::new(replica.run(&[Operation::OpenSession])[0].revision.get());
    let replies = replica.execute(&[
        Command {
            flags: 0,
            ..numbered(session, 1, &add)
        },
        numbered(of_client, 1, &add),
        Operation::CloseSession { session }.command(0),
    ]);
    assert_eq!(
        replies,
        [
            ReplyStatus::SessionExpired,
            ReplyStatus::SessionExpired,
            ReplyStatus::NotFound
        ]
        .map(CommandReply::of)
    );
}

#[test]
fn an_earlier_feature_version_knows_neither_the_flag_nor_the_opcode() {
    let replies = Replica::planned().execute(&[opening(), CANCEL.command(0)]);
    assert_eq!(
        replies,
        [ReplyStatus::UnknownFlags, ReplyStatus::UnknownOpcode].map(CommandReply::of)
    );
}

#[test]
fn a_cancel_keeps_its_bytes() {
    let mut bytes = BytesMut::new();
    numbered(SessionId::new(7), 3, &CANCEL).encode_into(&mut bytes);
    let number = [7, 3, 1].map(u64::to_be_bytes).concat();
    assert_eq!(
        bytes,
        [&[0x4A, 0, 0xA0, 0, 0, 0, 2], &number[..], &[0x3C, 0x87]].concat()
    );
}
