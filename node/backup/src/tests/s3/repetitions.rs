//! Which failures are followed by another attempt.

use std::time::Duration;

use kelp_seams::Clock;

use super::mock::BROKEN;
use super::*;

#[test]
fn every_kind_of_request_is_repeated_after_a_503() {
    let (empty, upload) = (|| (200, String::new()), || "u".to_owned());
    let part = Change::UploadPart {
        upload: upload(),
        number: 1,
        offset: 0,
        bytes: "a".into(),
    };
    let begun = document("InitiateMultipartUploadResult", "<UploadId>u</UploadId>");
    let finished = document("CompleteMultipartUploadResult", "");
    let after_503 = |reply| {
        [
            error(503, "SlowDown", ""),
            (503, "<html>".to_owned()),
            reply,
        ]
    };
    for (change, reply) in [
        (Change::Put("a".into()), empty()),
        (Change::PutIfAbsent("a".into()), empty()),
        (Change::Remove, empty()),
        (Change::Remove, error(404, "NoSuchKey", "")),
        (Change::BeginUpload, begun),
        (part, empty()),
        (finish("u", &[]), finished),
        (Change::AbortUpload(upload()), empty()),
    ] {
        changed(&after_503(reply), change).0.unwrap();
    }
    let (read, _) = with_replies(&after_503(empty()), |store| now(store.read("t", 0, 1)));
    read.unwrap();
    let replies = after_503(document("ListBucketResult", ""));
    assert!(
        with_replies(&replies, |store| now(store.list("log", "")))
            .0
            .is_ok()
    );
}

#[test]
fn a_removal_that_may_be_in_flight_is_not_repeated() {
    for status in [BROKEN, 408, 502, 504] {
        let replies = [(status, String::new()), (200, String::new())];
        let (removed, _) = changed(&replies[..1], Change::Remove);
        assert!(matches!(removed, Err(RepositoryError::Unavailable(_))));
        changed(&replies, Change::Put("a".into())).0.unwrap();
    }
}

#[test]
fn the_repetitions_of_a_removal_end_within_seconds() {
    for (delay_seconds, count) in [(0, 4), (3, 2), (15, 1)] {
        let mock = Mock::start();
        let (store, delay) = (
            mock.open(&SECRETS).unwrap(),
            Duration::from_secs(delay_seconds),
        );
        mock.delay_replies(delay);
        let replies = vec![error(503, "SlowDown", ""); count];
        let (removed, _) = mock.answer(&replies, || now(store.change("t", Change::Remove)));
        assert!(removed.unwrap_err().to_string().contains("SlowDown"));
        let elapsed = Duration::from_nanos(mock.clock.monotonic().as_nanos());
        assert!(elapsed <= delay + Duration::from_secs(5), "{elapsed:?}");
    }
}
