//! Replies that S3 documents and a local server seldom gives. `scripts/checks/backups` has a real one.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::thread;

use super::repository;
use crate::RepositoryError;
use crate::error::Result;
use crate::store::Store;

const SECRETS: [(&str, &str); 3] = [
    ("AWS_ACCESS_KEY_ID", "the-key-id"),
    ("AWS_SECRET_ACCESS_KEY", "the-secret\n"),
    ("AWS_SESSION_TOKEN", "the/token"),
];

/// Runs `work` against a server on loopback that gives these replies. Returns the first line and the
/// body's length of each request.
fn with_replies<T>(
    replies: &[(u16, String)],
    work: impl FnOnce(&dyn Store) -> Result<T>,
) -> (Result<T>, Vec<(String, usize)>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    let variables = [&SECRETS[..], &[("AWS_ENDPOINT_URL", &*endpoint)]].concat();
    let store = repository("s3://bucket/p", &variables).unwrap().store;
    let answer = |(status, body): &(u16, String)| {
        let mut stream = BufReader::new(listener.accept().unwrap().0);
        let lines = stream.by_ref().lines().map(|line| line.unwrap());
        let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
        let length = head
            .iter()
            .find_map(|line| line.strip_prefix("content-length: "));
        let mut sent = vec![0; length.map_or(0, |length| length.parse().unwrap())];
        stream.read_exact(&mut sent).unwrap();
        let headers = format!("connection: close\r\netag: \"e\"\r\nlocation: {endpoint}/other");
        let reply = format!(
            "HTTP/1.1 {status} X\r\n{headers}\r\ncontent-length: {}\r\n\r\n{body}",
            body.len()
        );
        stream.get_mut().write_all(reply.as_bytes()).unwrap();
        (head[0].clone(), sent.len())
    };
    thread::scope(|scope| {
        let server = scope.spawn(|| replies.iter().map(answer).collect());
        (work(&*store), server.join().unwrap())
    })
}

fn document(root: &str, body: &str) -> (u16, String) {
    let space = "http://s3.amazonaws.com/doc/2006-03-01/";
    (200, format!("<{root} xmlns=\"{space}\">{body}</{root}>"))
}

fn error(status: u16, code: &str, message: &str) -> (u16, String) {
    let body = format!("<Error><Code>{code}</Code><Message>{message}</Message></Error>");
    (status, body)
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
    let (listed, requests) = with_replies(&replies, |store| store.list("log", "a"));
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
        with_replies(&endless, |store| store.list("log", ""))
            .0
            .is_err()
    );
}

#[test]
fn an_upload_whose_completion_fails_with_status_200_is_aborted() {
    let begun = "<Bucket>bucket</Bucket><Key>p/t</Key><UploadId>u</UploadId>";
    let done = (200, String::new());
    let replies = [
        document("InitiateMultipartUploadResult", begun),
        done.clone(),
        error(400, "BadDigest", ""),
        done.clone(),
        error(200, "InternalError", ""),
        error(200, "InvalidPart", "a part is gone"),
        done,
    ];
    let (put, requests) = with_replies(&replies, |store| store.put("t", &vec![0; (8 << 20) + 1]));
    assert!(put.unwrap_err().to_string().contains("a part is gone"));
    let lengths: Vec<_> = requests[1..4].iter().map(|(_, length)| *length).collect();
    assert_eq!(lengths, [8 << 20, 1, 1]);
    assert!(requests[3].0.contains("partNumber=2"));
    assert!(requests[6].0.starts_with("DELETE /bucket/p/t?"));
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
        (error(301, "PermanentRedirect", ""), "check AWS_REGION"),
        (error(507, "XMinioStorageFull", "no space"), "no space"),
        ((404, "<html>".to_owned()), "an S3 server?"),
    ] {
        let (read, _) = with_replies(&[reply], |store| store.read("t", 0, 1));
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
        with_replies(&absent, |store| store.read("t", 0, 1))
            .0
            .unwrap(),
        None
    );
}

#[test]
fn nothing_is_asked_for_credentials_that_are_not_configured() {
    let refused = repository("s3://bucket", &SECRETS[..1]).err().unwrap();
    assert!(refused.to_string().contains("needs AWS_ACCESS_KEY_ID and"));
}
