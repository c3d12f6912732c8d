use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bytes::{Bytes, BytesMut};
use futures_util::FutureExt;
use kelp_raft::PeerRequest;
use kelp_redis::Reply;
use kelp_seams::WallMillis;
use kelp_state::access::Credential;
use kelp_state::{CommandIdentity, GroupId, Revision, SessionId};
use kelp_wire::{RespVersion, ScanEntry};
use proptest::prelude::*;
use tokio::io::AsyncWriteExt;

use super::message::{self, Readiness, Request, Segment, StreamEnd, Turn};
use super::stream::Stream;
use super::trunk::{COLLECT_TIME_MAX, Trunk, WINDOW_BYTES};
use super::*;
use crate::golden;

fn origin(credential: Credential) -> Origin {
    Origin {
        credential,
        address: ([10, 0, 0, 4], 5_000).into(),
        takes_large: true,
        hops: 1,
    }
}

/// Makes one call, and returns the streams that it opens.
async fn carry(from: &Trunk, to: &Arc<Trunk>) -> Vec<Stream> {
    let opened = to.receive(from.next_segments().await).unwrap();
    opened.into_iter().map(|(.., stream)| stream).collect()
}

fn open(trunk: &Arc<Trunk>, bytes: usize, silence_limit: SilenceLimit) -> Stream {
    let stream = trunk
        .open(Service::Redis, origin(Credential::Anonymous), silence_limit)
        .unwrap();
    stream.push(BytesMut::zeroed(bytes));
    stream
}

fn read(stream: &Stream) -> Poll<Result<usize, StreamEnd>> {
    stream
        .poll_bytes(&Context::from_waker(Waker::noop()), usize::MAX)
        .map_ok(|bytes| bytes.len())
}

#[tokio::test(start_paused = true)]
async fn a_stream_that_is_not_read_holds_one_window_and_delays_no_other() {
    let (near, far) = (Trunk::new(), Trunk::new());
    let (slow, quick) = (
        open(&near, WINDOW_BYTES + 7, SilenceLimit::Long),
        open(&near, 1, SilenceLimit::Long),
    );
    slow.end(StreamEnd::Closed);
    let mut served = carry(&near, &far).await;
    // The short one has gone first.
    served.reverse();
    quick.push(BytesMut::zeroed(2));
    carry(&near, &far).await;
    assert_eq!(
        [read(&served[0]), read(&served[1])],
        [WINDOW_BYTES, 3].map(|bytes| Poll::Ready(Ok(bytes)))
    );
    assert_eq!(read(&served[0]), Poll::Pending);
    carry(&far, &near).await;
    carry(&near, &far).await;
    assert_eq!(
        [read(&served[0]), read(&served[0])],
        [Ok(7), Err(StreamEnd::Closed)].map(Poll::Ready)
    );

    served.remove(0).finish(StreamEnd::Closed);
    drop((slow, quick, served));
    carry(&near, &far).await;
    carry(&far, &near).await;
    assert_eq!(
        [near.count_if_idle(), far.count_if_idle()],
        [Some(2), Some(0)]
    );
}

#[tokio::test(start_paused = true)]
async fn what_a_failed_stream_has_not_sent_is_never_sent() {
    let (near, far) = (Trunk::new(), Trunk::new());
    let streams = [SilenceLimit::Short, SilenceLimit::Long]
        .map(|silence_limit| open(&near, 3, silence_limit));
    let served = carry(&near, &far).await;
    for stream in &streams {
        stream.push(BytesMut::zeroed(4));
    }
    near.fail(SilenceLimit::Short, "silent");
    streams[0].push(BytesMut::zeroed(5));
    carry(&near, &far).await;
    assert_eq!(
        [read(&served[0]), read(&served[1])],
        [3, 7].map(|bytes| Poll::Ready(Ok(bytes)))
    );
    assert_eq!(streams.each_ref().map(Stream::withdraw), [3, 7]);
    assert_eq!(
        streams.each_ref().map(read),
        [
            Poll::Ready(Err(StreamEnd::Lost("silent".into()))),
            Poll::Pending
        ]
    );
}

#[tokio::test(start_paused = true)]
async fn no_reply_counts_as_written_while_nobody_collects() {
    let (near, far) = (Trunk::new(), Trunk::new());
    let stream = open(&near, 1, SilenceLimit::Long);
    let mut served = carry(&near, &far).await.remove(0);
    tokio::time::sleep(3 * COLLECT_TIME_MAX).await;
    assert!(served.write(b"x").now_or_never().is_none());
    let writing = tokio::spawn(async move { served.write(b"x").await.map(|_| served) });
    tokio::task::yield_now().await;
    carry(&far, &near).await;
    assert_eq!(read(&stream), Poll::Ready(Ok(1)));
    assert!(writing.await.unwrap().is_ok());
}

#[test]
fn messages_round_trip_and_keep_their_bytes() {
    let (mut segments, mut all) = (BytesMut::new(), BytesMut::new());
    for segment in [
        Segment::Open(Service::Client, origin(Credential::Anonymous)),
        Segment::Open(Service::Part, origin(Credential::Node)),
        Segment::Data("ping".into()),
        Segment::Credit(9),
        Segment::End(StreamEnd::Closed),
        Segment::End(StreamEnd::Refused("stops".into())),
        Segment::End(StreamEnd::Lost(String::new())),
    ] {
        let mut own = BytesMut::new();
        segment.put(3, &mut own);
        segments.extend_from_slice(&own);
        assert_eq!(Segment::take(&mut own.freeze()), Some((3, segment)));
    }
    let turn = Turn {
        trunk: 1,
        number: 2,
    };
    for request in [
        Request::Probe { needs_redis: true },
        Request::Send(turn, segments.freeze()),
        Request::Collect(turn),
    ] {
        let encoded = request.encode(GroupId::new(2));
        all.extend_from_slice(&encoded);
        assert_eq!(
            Request::decode(&PeerRequest::decode(encoded).unwrap().body),
            Ok(request)
        );
    }
    let reply = message::encode_reply(WallMillis::new(5), Readiness::Unready, &[]);
    all.extend_from_slice(&reply);
    assert_eq!(
        message::decode_reply(reply),
        Some((Readiness::Unready, Bytes::new()))
    );
    let page = PageQuery {
        start: "a".into(),
        end: Some("b".into()),
        is_reverse: true,
        entry_count_max: 1,
        bytes_max: 99,
        ..PageQuery::default()
    };
    page_of([1, 2].into_iter(), 1).encode(&mut all);
    let identity = Some(CommandIdentity {
        session: SessionId::new(4),
        sequence: 3,
        floor: 2,
    });
    let query = Query {
        slots: 5..9,
        database: 1,
        identity,
        is_numbered: false,
        page: Some(page),
        flush: None,
        words: vec!["dbsize".into()],
    };
    let flush = Query {
        flush: Some(7),
        ..query.clone()
    };
    golden::check("relay_flush.bin", &flush.encode());
    assert_eq!(Query::decode(flush.encode().freeze()), Some(flush));
    all.extend_from_slice(&query.encode());
    assert_eq!(Query::decode(query.encode().freeze()), Some(query));
    golden::check("relay.bin", &all);
}

#[test]
fn what_numbers_add_round_trips_and_keeps_its_bytes() {
    let number = CommandIdentity {
        session: SessionId::new(7),
        sequence: 3,
        floor: 2,
    };
    let query = Query {
        identity: Some(number),
        is_numbered: true,
        ..Query::default()
    };
    let mut all = BytesMut::new();
    let signals = [Signal::Waiting, Signal::Ready, Signal::Number(number)].map(Segment::Signal);
    for segment in [Segment::Open(Service::Log, origin(Credential::Node))]
        .into_iter()
        .chain(signals)
    {
        let mut own = BytesMut::new();
        segment.put(3, &mut own);
        all.extend_from_slice(&own);
        assert_eq!(Segment::take(&mut own.freeze()), Some((3, segment)));
    }
    all.extend_from_slice(&query.encode());
    assert_eq!(Query::decode(query.encode().freeze()), Some(query));
    golden::check("relay_numbers.bin", &all);
}

/// The page of a shard that has these keys left.
fn page_of(keys: impl Iterator<Item = u8>, count_max: usize) -> Page {
    let (keys, mut entries, revision): (Vec<_>, _, _) =
        (keys.collect(), BytesMut::new(), Revision::new(1));
    for key in keys.iter().take(count_max) {
        ScanEntry {
            key: &[*key],
            value: b"v",
            revision,
        }
        .encode(&mut entries);
    }
    let reached = keys.get(count_max).map(|_| keys[count_max - 1]);
    Page {
        revision,
        reached: reached.into_iter().collect(),
        entries: entries.freeze(),
    }
}

fn replies() -> impl Strategy<Value = Reply> {
    let leaf = prop_oneof![
        Just(Reply::Null),
        Just(Reply::NullArray),
        any::<i64>().prop_map(Reply::Integer),
        "[$*1\r\n]{0,9}".prop_map(Reply::bulk),
        "[$*1\r\n]{0,9}".prop_map(Reply::text),
        "[$*1\r\n]{0,9}".prop_map(|text| Reply::Error(text.into())),
    ];
    leaf.prop_recursive(3, 20, 4, |inner| {
        let items = prop::collection::vec(inner, 0..4);
        prop_oneof![
            items.clone().prop_map(Reply::Array),
            items.prop_map(|items| Reply::Map([items.clone(), items].concat()))
        ]
    })
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: prop::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn a_reply_ends_exactly_with_its_last_byte(reply in replies()) {
        let mut framing = ReplyFraming::resp();
        for encoded in [RespVersion::V2, RespVersion::V3].map(|version| reply.encode(version)) {
            for end in 0..encoded.len() {
                prop_assert_eq!(framing.end_in(&encoded[..end]), Ok(None));
            }
            prop_assert_eq!(framing.end_in(&encoded.repeat(2)), Ok(Some(encoded.len())));
        }
    }

    #[test]
    fn merged_pages_have_each_key_once_and_in_order(
        shards in prop::collection::btree_map(any::<u8>(), 0..3_u8, 0..40),
        (entry_count_max, share, bytes_max) in (1..9_usize, 1..9_usize, 1..200_usize),
        is_reverse: bool,
    ) {
        let query = PageQuery { is_reverse, entry_count_max, bytes_max, ..PageQuery::default() };
        let mut expected: Vec<u8> = shards.keys().copied().collect();
        expected.sort_by_key(|key| if is_reverse { !key } else { *key });
        let (mut left, mut found) = (&expected[..], Vec::new());
        loop {
            let of = |shard| page_of(left.iter().copied().filter(|key| shards[key] == shard), share);
            let page = Page::merge(&[0, 1, 2].map(of), &query);
            prop_assert!(page.entries().count() <= entry_count_max.min(bytes_max / 16).max(1));
            found.extend(page.entries().map(|(entry, _)| entry.key[0]));
            let Some(at) = left.iter().position(|key| page.reached == [*key][..]) else { break };
            left = &left[at + 1..];
        }
        prop_assert_eq!(found, expected);
    }

    #[test]
    fn no_decoder_panics(bytes in prop::collection::vec(prop_oneof![3 => Just(0_u8), 2 => 0..7_u8, 1 => any::<u8>()], 0..60)) {
        decode_all(&bytes.into());
    }
}
