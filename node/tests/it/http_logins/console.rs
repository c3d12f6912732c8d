//! The console's files and API over real ports: guards, rights and sessions.

mod cluster;
mod dev;
mod keys;
mod usage;

use kelp_test_kit::redis_line;

use super::*;
use crate::cluster::wait_until;

const CLUSTER: &str = "GET /api/v1/cluster";
const SLOW: &str = "GET /api/v1/slow";
const LOGIN: &str = "POST /api/v1/login";

/// The headers of the page's own requests.
const PAGE: &str = "Host: localhost\nKelp-Request: 1\nContent-Type: application/json";

impl Response {
    fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_else(|_| panic!("{self:?}"))
    }

    /// The status, and the code of an error.
    fn outcome(&self) -> String {
        if self.status == 200 {
            return "200".to_owned();
        }
        let error = self.json()["error"].take();
        assert_eq!(error["executed"], "no");
        format!(
            "{} {}",
            self.status,
            error["code"].as_str().expect("a code")
        )
    }

    fn header(&self, name: &str) -> Option<&str> {
        let mut lines = self.head.lines();
        lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
    }

    /// The page's headers with the cookie that this response sets.
    fn session(&self) -> String {
        let cookie = self
            .header("set-cookie")
            .and_then(|cookie| cookie.split(';').next());
        format!("{PAGE}\nCookie: other=1; {}", cookie.expect("a cookie"))
    }
}

impl Http {
    /// Sends a request whose headers are lines.
    fn send(mut self, request: &str, headers: &str, body: &str) -> Response {
        let (headers, length) = (headers.replace('\n', "\r\n"), body.len());
        let text =
            format!("{request} HTTP/1.1\r\n{headers}\r\nContent-Length: {length}\r\n\r\n{body}");
        self.try_send(&text).expect("it is answered")
    }

    fn log_in(self, user: &str, password: &str) -> Response {
        let body = json!({"user": user, "password": password});
        self.send(LOGIN, PAGE, &body.to_string())
    }
}

fn basic(user: &str) -> String {
    let login = STANDARD.encode(format!("{user}:{PASSWORD}"));
    format!("{PAGE}\nAuthorization: Basic {login}")
}

#[test]
fn only_own_hosts_and_origins_get_the_page_and_the_api() {
    let site = Site::local();
    let send = |request, headers: &str| site.plaintext().send(request, headers, "");
    for (request, kind) in [
        ("GET /", "text/html; charset=utf-8"),
        ("GET /console/console.js", "text/javascript; charset=utf-8"),
        ("GET /console/icon.svg", "image/svg+xml"),
        (CLUSTER, "application/json"),
    ] {
        let page = send(request, "Host: console.example:8443");
        assert_eq!(
            (page.status, page.header("content-type")),
            (200, Some(kind))
        );
        assert_eq!(page.header("x-content-type-options"), Some("nosniff"));
        assert!(
            page.head
                .contains("content-security-policy: default-src 'none'; ")
        );
        let refused = send(request, "Host: other.example");
        assert_eq!(refused.outcome(), "403 foreign_host");
        assert!(
            refused.body.contains("host other.example: ") && refused.body.contains("--http-name")
        );
    }
    let foreign = format!("{PAGE}\nOrigin: http://other.example");
    for (request, headers, outcome) in [
        (CLUSTER, &*foreign, "403 foreign_origin"),
        (LOGIN, &foreign, "403 foreign_origin"),
        ("OPTIONS /api/v1/login", &foreign, "403 foreign_origin"),
        (
            "POST /api/v1/logout",
            "Host: localhost",
            "403 missing_header",
        ),
        ("POST /api/v1/logout", PAGE, "200"),
        (LOGIN, PAGE, "400 bad_request"),
        ("GET /api/v1/login", PAGE, "405 wrong_method"),
        ("POST /", PAGE, "405 wrong_method"),
        ("GET /console/../Cargo.toml", PAGE, "404 not_found"),
        ("GET /api/v1/cluster?after=x", PAGE, "400 bad_request"),
        ("GET /api/v1/cluster?series=x", PAGE, "400 bad_request"),
        ("GET /api/v1/cluster?since=1", PAGE, "400 bad_request"),
        ("GET /metrics", "Host: other.example\nOrigin: null", "200"),
        ("GET /livez", "Host: other.example\nOrigin: null", "200"),
    ] {
        let answer = send(request, headers);
        assert_eq!(answer.outcome(), outcome, "{request} {answer:?}");
        assert!(!answer.head.contains("access-control"), "{answer:?}");
    }
    for (request, allowed) in [
        ("GET /api/v1/login", "POST"),
        ("POST /api/v1/key", "GET, HEAD, PUT, PATCH, DELETE"),
        ("POST /", "GET, HEAD"),
    ] {
        let answer = send(request, PAGE);
        assert_eq!(
            (answer.status, answer.header("allow")),
            (405, Some(allowed))
        );
    }
}

#[test]
fn each_user_gets_its_paths_by_password_session_and_certificate() {
    let site = Site::public();
    let refused = site.plaintext().log_in("m", PASSWORD);
    assert_eq!(refused.outcome(), "403 tls_required");
    assert!(refused.body.contains("ca.crt") && refused.body.contains("--insecure"));
    site.enable();
    for (user, may, [cluster, slow]) in [
        ("r", "read", [403, 403]),
        ("w", "read write", [403, 403]),
        ("m", "metrics slow status", [200, 200]),
        ("o", "operate status", [200, 403]),
        ("a", "metrics operate read slow status write", [200, 200]),
    ] {
        let login = site.tls(None).log_in(user, PASSWORD);
        let caller = login.json()["caller"].take();
        let rights = caller["may"].as_object().expect("an object").iter();
        let rights = rights.filter_map(|(right, has)| (*has == true).then_some(&**right));
        assert_eq!(rights.collect::<Vec<_>>().join(" "), may);
        for (request, status) in [(CLUSTER, cluster), (SLOW, slow)] {
            let answers = [
                site.tls(None).send(request, &basic(user), ""),
                site.tls(None).send(request, &login.session(), ""),
                site.certified(user).send(request, PAGE, ""),
            ];
            assert_eq!(
                answers.each_ref().map(|own| own.status),
                [status; 3],
                "{user} {request}"
            );
            if (request, status) == (CLUSTER, 200) {
                assert_eq!(answers[1].json()["caller"], caller);
                let has_disk = answers[2].json()["members"][0]["disk"].is_object();
                assert_eq!(has_disk, may.contains("metrics"));
            }
        }
    }
    for (request, headers) in [(CLUSTER, PAGE), (SLOW, "Host: localhost")] {
        let answer = site.tls(None).send(request, headers, "");
        assert_eq!(answer.outcome(), "401 login_required");
        assert_eq!(answer.header("www-authenticate").is_some(), headers != PAGE);
    }
    assert_eq!(site.tls(None).send("GET /", PAGE, "").status, 200);
}

#[test]
fn a_session_loses_what_its_user_loses() {
    let site = Site::public();
    site.enable();
    let log_in = |password| site.tls(None).log_in("m", password);
    let outcome =
        |request, login: &Response| site.tls(None).send(request, &login.session(), "").outcome();
    let wrong = log_in("wrong");
    assert_eq!(
        (&*wrong.outcome(), wrong.header("set-cookie")),
        ("401 wrong_login", None)
    );
    site.has_metrics(&[
        r#"kelp_logins_total{port="http",method="password",result="wrong_password"} 1"#,
    ]);

    let [ended, kept] = [log_in(PASSWORD), log_in(PASSWORD)];
    let cookie = kept.header("set-cookie").expect("a cookie");
    assert!(
        cookie.ends_with("; HttpOnly; SameSite=Strict; Secure"),
        "{cookie}"
    );
    assert_eq!(outcome("POST /api/v1/logout", &ended), "200");
    assert_eq!(outcome(SLOW, &ended), "401 login_required");
    for (rules, expected) in [
        ("-@metrics", "403 denied"),
        ("+@metrics >second", "200"),
        (&format!("<{PASSWORD} >third"), "401 login_required"),
    ] {
        site.change(&set_user("m", rules));
        assert_eq!(outcome(SLOW, &kept), expected, "{rules}");
    }
    let second = log_in("second");
    assert_eq!(outcome(SLOW, &second), "200");
    site.change(&set_user("m", "off"));
    assert_eq!(outcome(SLOW, &second), "401 login_required");
}

#[test]
fn the_logins_of_a_removed_user_are_refused_by_an_open_cluster() {
    let site = Site::local();
    let session = site.plaintext().log_in("r", PASSWORD).session();
    let answers = || {
        [
            site.plaintext().send(CLUSTER, &session, ""),
            site.plaintext().send(CLUSTER, &basic("r"), ""),
            site.certified("r").send(CLUSTER, PAGE, ""),
        ]
    };
    assert_eq!(answers().map(|answer| answer.status), [403; 3]);
    site.change(&AccessRequest::DeleteUser { name: "r".into() }.encode());
    for _ in 0..2 {
        let answers = answers();
        assert_eq!(answers.each_ref().map(|answer| answer.status), [401; 3]);
        let cookie = answers[0].header("set-cookie").expect("it is deleted");
        assert!(cookie.contains("Max-Age=0"), "{cookie}");
    }
}

#[test]
fn slow_redis_commands_are_listed_with_the_keys_that_the_caller_may_read() {
    let site = Site::local();
    // A delete of many keys is listed however quick it is.
    let delete = format!("DEL{}", " b:secret".repeat(2_000));
    assert_eq!(redis_line(&site.0.nodes[0].resp, &delete).unwrap(), ":0");
    site.change(&set_user("r", "+@metrics"));
    for (user, key) in [
        ("a", json!("b:secret")),
        ("m", Value::Null),
        ("r", Value::Null),
    ] {
        let answer = site.plaintext().send(SLOW, &basic(user), "");
        let requests = answer.json()["requests"].take();
        let mut requests = requests.as_array().expect("a list").iter();
        let deleted = requests.find(|request| request["operation"] == "del");
        assert_eq!(deleted.expect("it is listed")["key"], key, "{user}");
        assert_eq!(answer.body.contains("secret"), user == "a");
    }
}

#[test]
fn probes_are_answered_while_the_console_has_all_its_connections() {
    let site = Site::local();
    let mut connections = Vec::new();
    for _ in 0..16 {
        // The node asks for the body once the connection has its slot.
        let head = format!("{LOGIN} HTTP/1.1\n{PAGE}\nContent-Length: 2\nExpect: 100-continue\n\n");
        let mut http = site.plaintext();
        let sent = http.0.get_mut().send(head.replace('\n', "\r\n").as_bytes());
        sent.expect("it is sent");
        assert_eq!(http.0.fill_buf().expect("it is answered")[0], b'H');
        connections.push(http);
    }
    let page = || site.plaintext().send("GET /", PAGE, "");
    assert_eq!(page().outcome(), "503 busy");
    site.plaintext().check(None, 200);
    connections.pop();
    wait_until(|| page().status == 200);
}
