//! The XML of stores other than Amazon's, and replies that only seem to be listings.

use super::*;

const LISTING: &str = include_str!("../../../testdata/s3/listing.xml");

fn list(replies: &[(u16, String)]) -> Result<Vec<(String, u64)>> {
    let listed = with_replies(replies, |store| now(store.list("log", ""))).0?;
    Ok(listed
        .into_iter()
        .map(|own| (own.name, own.bytes))
        .collect())
}

#[test]
fn listings_and_uploads_work_in_any_namespace() {
    for (prefix, attribute) in [
        ("", " xmlns='http://doc.s3.amazonaws.com/2006-03-01'"),
        ("", ""),
        ("s3:", " xmlns:s3=\"urn:other\""),
    ] {
        let reply = |root: &str, body: &str| {
            let declaration = "\n <?xml version='1.0'?>\n ";
            let root = format!("{prefix}{root}");
            (
                200,
                format!("{declaration}<{root}{attribute}>{body}</{root}>"),
            )
        };
        // Without an `EncodingType`, a key is as it stands.
        let object = "<Contents><Key>p/log/a+%41</Key><Size>3</Size></Contents>";
        let listed = list(&[reply("ListBucketResult", object)]).unwrap();
        assert_eq!(listed, [("a+%41".to_owned(), 3)]);
        let replies = [
            reply("InitiateMultipartUploadResult", "<UploadId>u</UploadId>"),
            reply("CompleteMultipartUploadResult", "<ETag>e</ETag>"),
        ];
        let (put, requests) = with_replies(&replies, |store| {
            let upload = now(store.change("t", Change::BeginUpload))?;
            now(store.change("t", finish(&upload, &["e"])))
        });
        put.unwrap();
        assert!(requests[1].0.contains("uploadId=u"));
    }
}

#[test]
fn keys_are_url_decoded_and_the_token_is_not() {
    let last = "<IsTruncated>false</IsTruncated><NextContinuationToken>x</NextContinuationToken>";
    let replies = [
        (200, LISTING.to_owned()),
        document("ListBucketResult", last),
    ];
    let (listed, requests) = with_replies(&replies, |store| now(store.list("log", "")));
    let names: Vec<_> = listed.unwrap().into_iter().map(|own| own.name).collect();
    assert_eq!(names, ["a b+ü", "c"]);
    assert!(requests[1].0.contains("continuation-token=a%26b%2B%2541"));
}

#[test]
fn a_reply_that_is_no_complete_listing_is_refused() {
    let listing = |body| document("ListBucketResult", body).1;
    for body in [
        String::new(),
        "{}".to_owned(),
        "<!DOCTYPE html><html><body>Sign in</body></html>".to_owned(),
        "<html><ListBucketResult/></html>".to_owned(),
        document("ListAllMyBucketsResult", "").1,
        LISTING.replace("</ListBucketResult>", ""),
        listing("<IsTruncated>true</IsTruncated><NextMarker>a</NextMarker>"),
        listing("<IsTruncated>true</IsTruncated><NextContinuationToken/>"),
        listing("<IsTruncated>1</IsTruncated>"),
        listing("<Contents><Key>p/log/a</Key></Contents>"),
        listing("<Contents><Size>1</Size></Contents>"),
        listing("<Contents><Key>p/log/&a;</Key><Size>1</Size></Contents>"),
        listing("<Name></Prefix>"),
        listing(&["<a>".repeat(70_000), "</a>".repeat(70_000)].concat()),
    ] {
        let listed = list(&[(200, body.clone())]);
        assert!(matches!(listed, Err(RepositoryError::Refused(_))), "{body}");
    }
    assert_eq!(list(&[document("ListBucketResult", "")]).unwrap(), []);
}

#[test]
fn an_upload_needs_the_replies_of_s3() {
    for change in [Change::BeginUpload, finish("u", &[])] {
        for body in ["ok", "<html></html>", "<InitiateMultipartUploadResult/>"] {
            let replies = [(200, body.to_owned())];
            let (put, _) = changed(&replies, change.clone());
            assert!(matches!(put, Err(RepositoryError::Refused(_))), "{body}");
        }
    }
}

#[test]
fn an_etag_that_xml_cannot_hold_is_refused_without_a_request() {
    let change = finish("u", &["e", "\u{1}"]);
    let (put, requests) = changed(&[], change);
    let error = put.unwrap_err();
    assert!(matches!(error, RepositoryError::Refused(_)), "{error}");
    assert!(error.to_string().contains("ETag of a part"), "{error}");
    assert_eq!(requests, []);
}
