//! Requests through a proxy. The mock is that proxy, so no name is resolved.

use tempfile::NamedTempFile;

use super::*;

#[test]
fn plain_requests_to_the_bucket_and_to_sts_take_the_proxy_for_http() {
    let (mock, unused) = (Mock::start(), Mock::start());
    let token = NamedTempFile::new().unwrap();
    std::fs::write(&token, "the-token").unwrap();
    let store = mock.open(&[
        ("AWS_ENDPOINT_URL_S3", "http://s3.invalid"),
        ("AWS_ENDPOINT_URL_STS", "http://sts.invalid"),
        (
            "AWS_WEB_IDENTITY_TOKEN_FILE",
            token.path().to_str().unwrap(),
        ),
        ("AWS_ROLE_ARN", "arn:aws:iam::1:role/a"),
        ("HTTP_PROXY", &mock.url.replace("//", "//user:the-word@")),
        ("HTTPS_PROXY", &unused.url),
        ("ALL_PROXY", &unused.url),
    ]);
    let store = store.unwrap();
    let issued = include_str!("../../../testdata/s3/web_identity.xml");
    let replies = [(200, issued.to_owned()), (403, String::new())];
    let (read, requests) = mock.answer(&replies, || now(store.read("t", 0, 1)));
    assert!(requests[0].head.starts_with("POST http://sts.invalid/ "));
    assert!(
        requests[1]
            .head
            .starts_with("GET http://s3.invalid/bucket/p/t?")
    );
    let text = read.unwrap_err().to_string();
    let route = mock
        .url
        .replace("http://", "s3.invalid (through the proxy ");
    assert!(
        text.contains(&route) && !text.contains("the-word"),
        "{text}"
    );
}
