//! Which requests pass the guard.

use futures_util::stream;
use proptest::prelude::*;

use super::*;

/// The status of a request, whose headers are lines.
async fn status(request: &str, headers: &str, body: Body) -> String {
    let (method, path) = request.split_once(' ').unwrap();
    let mut builder = Request::builder().method(method).uri(path);
    for (name, value) in headers.lines().filter_map(|line| line.split_once(": ")) {
        builder = builder.header(name, value);
    }
    let site = Site {
        names: &["db.example:4802".to_owned(), "[fd00::1]:4802".to_owned()],
        advice: "add it",
        is_tls: false,
    };
    let passed = async |_| Ok(().into_response());
    let response = guarded(site, builder.body(body).unwrap(), passed).await;
    assert_eq!(response.headers()["content-security-policy"], POLICY);
    let body = axum::body::to_bytes(response.into_body(), usize::MAX).await;
    let error = serde_json::from_slice::<serde_json::Value>(&body.unwrap());
    error.map_or("ok".to_owned(), |error| {
        error["error"]["code"].as_str().unwrap().to_owned()
    })
}

async fn check(request: &str, headers: &str, expected: &str) {
    let status = status(request, headers, Body::empty()).await;
    assert_eq!(status, expected, "{request} {headers}");
}

#[tokio::test]
async fn only_loopback_and_the_own_names_are_hosts() {
    let own = "localhost LocalHost.:1 127.0.0.1:4802 127.8.8.8 [::1]:80 [::ffff:127.0.0.1] \
               DB.example db.example.:443 [fd00:0::1]";
    for host in own.split_whitespace() {
        check("GET /", &format!("Host: {host}"), "ok").await;
    }
    let foreign = "other.example localhost.other.example 127.0.0.1.other.example a.db.example \
                   0.0.0.0:4802 10.0.0.1 localhost@other.example localhost:1@other.example \
                   localhost: localhost:+1 localhost:65536 [localhost] ::1 [::1 [::1]x :80";
    for host in foreign.split_whitespace() {
        check("GET /", &format!("Host: {host}"), "foreign_host").await;
    }
    check("GET /", "", "foreign_host").await;
    check(
        "GET /",
        "Host: localhost\nHost: other.example",
        "foreign_host",
    )
    .await;
}

#[tokio::test]
async fn other_sites_may_only_link_to_the_page() {
    let (get, foreign) = ("GET /api/v1/x", "foreign_origin");
    for (request, header, expected) in [
        (get, "Origin: http://localhost:1", "ok"),
        (get, "Origin: https://localhost:1", "ok"),
        (get, "Origin: http://localhost:2", foreign),
        (get, "Origin: http://localhost:12", foreign),
        (get, "Origin: http://127.0.0.1:1", foreign),
        (get, "Origin: null", foreign),
        (get, "Sec-Fetch-Site: same-origin", "ok"),
        (get, "Sec-Fetch-Site: none", "ok"),
        (get, "Sec-Fetch-Site: same-site", foreign),
        (get, "Sec-Fetch-Site: cross-site", foreign),
        ("GET /", "Sec-Fetch-Site: cross-site", "ok"),
        ("PUT /api/v1/x", "Kelp-Request: 1", "ok"),
        ("PUT /api/v1/x", "Kelp-Request: 0", "missing_header"),
        (
            "DELETE /api/v1/x",
            "Origin: http://localhost:1",
            "missing_header",
        ),
        (
            "POST /api/v1/x",
            "Kelp-Request: 1\nOrigin: http://other.example",
            foreign,
        ),
        ("OPTIONS /api/v1/x", "Origin: http://other.example", foreign),
    ] {
        check(request, &format!("Host: localhost:1\n{header}"), expected).await;
    }
    assert!(!hosts::is_origin_of(
        "http://localhost:1",
        "localhost:1",
        true
    ));
}

#[tokio::test(start_paused = true)]
async fn a_body_is_json_of_at_most_one_mebibyte_and_arrives_in_time() {
    let put = async |kind: &str, body| {
        let headers = format!("Host: localhost\nKelp-Request: 1\nContent-Type: {kind}");
        status("PUT /api/v1/x", &headers, body).await
    };
    let (json, spaces) = ("application/json", |count| Bytes::from(vec![b' '; count]));
    assert_eq!(
        put("Application/JSON; charset=utf-8", spaces(1 << 20).into()).await,
        "ok"
    );
    assert_eq!(put(json, spaces((1 << 20) + 1).into()).await, "too_large");
    assert_eq!(
        put("text/plain; application/json", "{}".into()).await,
        "not_json"
    );
    let endless = stream::repeat(spaces(1_000)).map(Ok::<_, std::io::Error>);
    assert_eq!(put(json, Body::from_stream(endless)).await, "too_large");
    let late = stream::pending::<std::io::Result<Bytes>>();
    assert_eq!(put(json, Body::from_stream(late)).await, "timeout");
}

#[test]
fn an_error_about_a_body_quotes_nothing_of_it() {
    let (head, ()) = Request::new(()).into_parts();
    let body = Bytes::from_static(br#""secret""#);
    let error = Guarded { head, body }.json::<u8>("a number").unwrap_err();
    assert_eq!(
        error.message,
        "the body is wrong at line 1, column 8; expected a number"
    );
}

proptest! {
    #[test]
    fn a_host_is_what_a_url_parser_finds(text in r"[a-c0-2.:@/\[\]#?% é]{0,12}") {
        if let Some(host) = hosts::host_of(&text) {
            let uri: axum::http::Uri = format!("http://{text}/").parse().unwrap();
            prop_assert_eq!(uri.host().unwrap().trim_matches(['[', ']']), host);
        }
    }
}
