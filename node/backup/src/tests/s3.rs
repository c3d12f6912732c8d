//! Replies that S3 documents and a local server seldom gives. `scripts/checks/backups` has a real one.

mod credentials;
mod documents;
mod mock;
mod proxies;
mod repetitions;

use std::path::Path;
use std::sync::Arc;

use kelp_seams::SystemClock;

use super::{now, open};
use crate::error::Result;
use crate::{Change, Repository, RepositoryError};
use mock::Mock;

const SECRETS: [(&str, &str); 3] = [
    ("AWS_ACCESS_KEY_ID", "the-key-id"),
    ("AWS_SECRET_ACCESS_KEY", "the-secret\n"),
    ("AWS_SESSION_TOKEN", "the/token"),
];

/// Runs `work` against a server on loopback that gives these replies. Returns the head and the
/// body's length of each request.
fn with_replies<T>(
    replies: &[(u16, String)],
    work: impl FnOnce(&Repository) -> Result<T>,
) -> (Result<T>, Vec<(String, usize)>) {
    let mock = Mock::start();
    let store = mock.open(&SECRETS).unwrap();
    let (result, requests) = mock.answer(replies, || work(&store));
    let requests = requests.into_iter().map(|own| (own.head, own.body.len()));
    (result, requests.collect())
}

/// Applies `change` to an object, as [`with_replies`] does.
fn changed(replies: &[(u16, String)], change: Change) -> (Result<String>, Vec<(String, usize)>) {
    with_replies(replies, |store| now(store.change("t", change)))
}

fn document(root: &str, body: &str) -> (u16, String) {
    let space = "http://s3.amazonaws.com/doc/2006-03-01/";
    (200, format!("<{root} xmlns=\"{space}\">{body}</{root}>"))
}

fn error(status: u16, code: &str, message: &str) -> (u16, String) {
    let body = format!("<Error><Code>{code}</Code><Message>{message}</Message></Error>");
    (status, body)
}

/// Completes an object of 8 bytes.
fn finish(upload: &str, tags: &[&str]) -> Change {
    Change::FinishUpload {
        upload: upload.to_owned(),
        tags: tags.iter().map(|tag| (*tag).to_owned()).collect(),
        bytes: 8,
    }
}

#[test]
fn a_listing_follows_its_tokens_past_an_empty_page_and_a_slow_down() {
    let page = |names: &[&str], token: Option<&str>| {
        let mut body = String::new();
        body.extend(names.iter().map(|name| {
            let time = "<LastModified>2026-01-01T00:00:00.000Z</LastModified>";
            format!(
                "<Contents><Key>p%2Flog%2F{name}</Key>{time}<ETag>e</ETag><Size>3</Size></Contents>"
            )
        }));
        body.extend(
            token.map(|own| format!("<NextContinuationToken>{own}</NextContinuationToken>")),
        );
        document(
            "ListBucketResult",
            &format!("<EncodingType>url</EncodingType>{body}"),
        )
    };
    let replies = [
        page(&["c"], Some("one")),
        page(&[], Some("two")),
        error(503, "SlowDown", ""),
        page(&["b"], None),
    ];
    let (listed, requests) = with_replies(&replies, |store| now(store.list("log", "a")));
    let names: Vec<_> = listed
        .unwrap()
        .into_iter()
        .map(|object| object.name)
        .collect();
    assert_eq!(names, ["b", "c"]);
    assert!(requests[0].0.contains("start-after=p%2Flog%2Fa"));
    assert!(requests[3].0.contains("continuation-token=two"));
    let endless = [page(&[], Some("same")), page(&[], Some("same"))];
    assert!(
        with_replies(&endless, |store| now(store.list("log", "")))
            .0
            .is_err()
    );
}

#[test]
fn a_part_is_repeated_and_a_completion_can_fail_with_status_200() {
    let begun = "<Bucket>bucket</Bucket><Key>p/t</Key><UploadId>u</UploadId>";
    let replies = [
        document("InitiateMultipartUploadResult", begun),
        error(400, "BadDigest", ""),
        (200, String::new()),
        error(200, "InternalError", ""),
        error(200, "InvalidPart", "a part is gone"),
    ];
    let (put, requests) = with_replies(&replies, |store| {
        let upload = now(store.change("t", Change::BeginUpload))?;
        let part = Change::UploadPart {
            upload: upload.clone(),
            number: 2,
            offset: 5,
            bytes: "abc".into(),
        };
        let tag = now(store.change("t", part))?;
        now(store.change("t", finish(&upload, &[&tag])))
    });
    assert!(put.unwrap_err().to_string().contains("a part is gone"));
    assert_eq!([requests[1].1, requests[2].1], [3, 3]);
    assert!(requests[2].0.contains("partNumber=2") && requests[2].0.contains("uploadId=u"));
}

#[test]
fn the_object_decides_a_completion_without_a_reply() {
    for doubtful in [
        vec![(504, String::new()), error(404, "NoSuchUpload", "")],
        vec![
            (mock::BROKEN, String::new()),
            error(200, "NoSuchUpload", ""),
        ],
        vec![(200, " \n ".to_owned())],
    ] {
        for (end, is_complete) in [
            ((206, "a".to_owned()), true),
            ((206, "ab".to_owned()), false),
            (error(416, "InvalidRange", ""), false),
            (error(404, "NoSuchKey", ""), false),
        ] {
            let replies = [&doubtful[..], &[end]].concat();
            let (put, requests) = changed(&replies, finish("u", &["e"]));
            let (head, _) = requests.last().unwrap();
            assert!(head.starts_with("GET /bucket/p/t?") && head.contains("range: bytes=7-8"));
            match put {
                Ok(_) if is_complete => {}
                Err(RepositoryError::Unavailable(_)) if !is_complete => {}
                other => panic!("{other:?} after {replies:?}"),
            }
        }
    }
}

#[test]
fn the_region_of_a_bucket_is_named_as_a_setting() {
    let message = "Error parsing the X-Amz-Credential parameter; the region 'us-east-1' is wrong";
    let (other, unknown) = (" set AWS_REGION=eu-west-1 ", "; check AWS_REGION and");
    for (status, code, header, element, advice) in [
        (
            400,
            "AuthorizationQueryParametersError",
            "eu-west-1",
            "eu-west-1",
            other,
        ),
        (
            400,
            "AuthorizationQueryParametersError",
            "",
            "eu-west-1",
            other,
        ),
        (
            400,
            "IllegalLocationConstraintException",
            "eu-west-1",
            "",
            other,
        ),
        (301, "PermanentRedirect", "eu-west-1", "", other),
        (301, "PermanentRedirect", "us-east-1", "", unknown),
        (301, "PermanentRedirect", "a; b", "", unknown),
    ] {
        let mock = Mock::start();
        let store = mock.open(&SECRETS).unwrap();
        mock.name_region(header);
        let body = format!(
            "<Error><Code>{code}</Code><Message>{message}</Message><Region>{element}</Region></Error>"
        );
        let (read, _) = mock.answer(&[(status, body)], || now(store.read("t", 0, 1)));
        let text = read.unwrap_err().to_string();
        assert!(text.contains(message) && text.contains(advice), "{text}");
    }
}

#[test]
fn a_conditional_write_accepts_an_existing_object_and_a_server_without_conditions() {
    let done = (200, String::new());
    for (replies, conditions) in [
        (vec![error(412, "PreconditionFailed", "")], vec![true]),
        (
            vec![error(409, "ConditionalRequestConflict", "")],
            vec![true],
        ),
        (
            vec![error(501, "NotImplemented", ""), done.clone()],
            vec![true, false],
        ),
        (
            vec![error(400, "NotImplemented", ""), done],
            vec![true, false],
        ),
    ] {
        let (put, requests) = changed(&replies, Change::PutIfAbsent("a".into()));
        put.unwrap();
        let sent = requests
            .iter()
            .map(|(line, _)| line.contains("if-none-match"));
        assert_eq!(sent.collect::<Vec<_>>(), conditions);
    }
}

#[test]
fn refusals_name_their_cause_and_no_credential() {
    let quoted = "the-key-id the-secret /p?X-Amz-Security-Token=the%2Ftoken";
    for (reply, cause) in [
        (error(404, "NoSuchBucket", ""), "create the bucket"),
        (
            error(403, "SignatureDoesNotMatch", quoted),
            "check the AWS_ variables",
        ),
        (
            error(
                403,
                "AccessDenied",
                &format!("X-Amz-Credential is in {quoted}"),
            ),
            "X-Amz-Credential is in",
        ),
        (error(301, "PermanentRedirect", ""), "check AWS_REGION"),
        (
            error(507, "XMinioStorageFull", "no space"),
            "no space; give the bucket",
        ),
        ((404, "<html>".to_owned()), "an S3 server?"),
    ] {
        let (read, _) = with_replies(&[reply], |store| now(store.read("t", 0, 1)));
        let Err(RepositoryError::Refused(text)) = read else {
            panic!("{cause} is not refused");
        };
        assert!(
            text.contains(cause) && !text.contains("the-") && !text.contains("token"),
            "{text}"
        );
    }
    let absent = [error(404, "NoSuchKey", "")];
    assert_eq!(
        with_replies(&absent, |store| now(store.read("t", 0, 1)))
            .0
            .unwrap(),
        None
    );
}

/// Without a source there is no store, so nothing can ask a metadata service. Opening sends nothing.
#[test]
fn nothing_is_asked_for_credentials_that_are_not_configured() {
    for variables in [
        &[][..],
        &SECRETS[..1],
        &[("AWS_ACCESS_KEY_ID", ""), ("AWS_SECRET_ACCESS_KEY", " ")],
        &[("AWS_ROLE_ARN", "arn:aws:iam::1:role/a")],
        &[("AWS_CONTAINER_AUTHORIZATION_TOKEN", "a")],
        &[("AWS_EC2_METADATA_DISABLED", "false")],
    ] {
        let opened = open(
            Path::new("s3://bucket"),
            variables,
            Arc::new(SystemClock::new()),
        );
        let refused = opened.err().unwrap();
        assert!(refused.to_string().contains("needs AWS_ACCESS_KEY_ID and"));
    }
}
