//! Who may read which path of the HTTP port, and what the node reports about logins.

mod console;

use std::fmt::Write as _;
use std::io::{BufRead as _, BufReader, Read as _};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kelp_admin::certs::{Authority, Bundle};
use kelp_client::Client;
use kelp_seams::{Clock, ManualClock, SystemClock, WallMillis};
use kelp_server::ports::services::administration::{AccessRequest, CertsRequest};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use serde_json::{Value, json};

use crate::cluster::{TestCluster, block_on, eventually, long_timeout, rng};
use crate::socket::Socket;

/// Each user has a certificate of its name and this password.
const PASSWORD: &str = "pass:word";

/// The users, their rules, and their status for `/metrics`.
const USERS: [(&str, &str, u16); 5] = [
    ("r", "%R~a:* +@read", 403),
    ("w", "~a:* +@all -@metrics", 403),
    ("m", "+@metrics", 200),
    ("o", "+@operate", 403),
    ("a", "~* +@all +@admin +@operate +@metrics", 200),
];

/// One node with the users; still open.
struct Site(TestCluster);

/// A kept connection.
struct Http(BufReader<Socket>);

#[derive(Debug)]
struct Response {
    status: u16,
    head: String,
    body: String,
}

fn set_user(name: &str, rules: &str) -> String {
    crate::access::set_user(name, rules, false).encode()
}

fn certificate(authority: &Authority, name: &str, clock: &dyn Clock) -> Bundle {
    let issued = authority.issue_client(name, Duration::from_hours(1), clock, &rng());
    issued.expect("the name is valid")
}

impl Site {
    /// Its HTTP port follows the rules for an address that other hosts can reach.
    fn public() -> Self {
        let cluster = TestCluster::configured(1, |options| options.is_http_public = true);
        Self::with_users(cluster)
    }

    fn local() -> Self {
        Self::with_users(TestCluster::start(1))
    }

    /// Like `local`, without the time that the hashes of their passwords take.
    fn without_users() -> Self {
        let site = Self(TestCluster::start(1));
        site.add_user("unused", "off");
        site
    }

    fn with_users(cluster: TestCluster) -> Self {
        let site = Self(cluster);
        for (name, rules, _) in USERS {
            site.add_user(name, &format!("on >{PASSWORD} cert={name} {rules}"));
        }
        site
    }

    fn add_user(&self, name: &str, rules: &str) {
        let (request, options) = (set_user(name, rules), long_timeout());
        eventually(|| block_on(self.0.client(0).change_members(&request, &options)).ok());
    }

    fn admin(&self) -> Client {
        self.0.client_as("a", PASSWORD)
    }

    fn change(&self, request: &str) {
        let changed = block_on(self.admin().change_members(request, &long_timeout()));
        changed.expect("the administrator may do that");
    }

    fn enable(&self) {
        self.change(&AccessRequest::SetAuth { on: true }.encode());
    }

    fn plaintext(&self) -> Http {
        Http::open(&self.0.nodes[0].member.http)
    }

    fn tls(&self, own: Option<&Bundle>) -> Http {
        let mut tls = self.0.client_tls(0, own);
        tls.server_name = Some("localhost".try_into().unwrap());
        let socket = Socket::open(&self.0.nodes[0].member.http);
        Http(BufReader::new(socket.with_tls(&tls)))
    }

    fn certified(&self, name: &str) -> Http {
        self.tls(Some(&self.0.certificate(name)))
    }

    /// Asserts that the metrics have these lines.
    fn has_metrics(&self, lines: &[&str]) {
        let text = block_on(self.admin().metrics()).expect("it has the right");
        for line in lines {
            let (name, _) = line.split_once(' ').expect("a name and a value");
            assert_eq!(text.lines().find(|own| own.starts_with(name)), Some(*line));
        }
    }
}

impl Http {
    fn open(address: &str) -> Self {
        Self(BufReader::new(Socket::open(address)))
    }

    /// `None` if the node has closed the connection.
    fn try_get(&mut self, path: &str, login: Option<(&str, &str)>) -> Option<Response> {
        let mut request = format!("GET {path} HTTP/1.1\r\nHost: kelp\r\n");
        if let Some((user, password)) = login {
            let login = STANDARD.encode(format!("{user}:{password}"));
            write!(request, "Authorization: Basic {login}\r\n").expect("a string takes it");
        }
        self.try_send(&(request + "\r\n"))
    }

    fn try_send(&mut self, request: &str) -> Option<Response> {
        self.0.get_mut().send(request.as_bytes()).ok()?;
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            let read = self.0.read_line(&mut head);
            read.ok().filter(|bytes| *bytes > 0)?;
        }
        let length = head
            .lines()
            .find_map(|line| line.strip_prefix("content-length: "));
        let mut body = vec![0; length.expect("a length").parse().expect("a number")];
        self.0.read_exact(&mut body).expect("the whole body");
        Some(Response {
            status: head[9..12].parse().expect("a status"),
            body: String::from_utf8(body).expect("text"),
            head,
        })
    }

    fn get(&mut self, path: &str, login: Option<(&str, &str)>) -> Response {
        self.try_get(path, login).expect("it is answered")
    }

    /// Checks all paths for a client that gets `status` for `/metrics`.
    fn check(&mut self, login: Option<(&str, &str)>, status: u16) {
        let metrics = self.get("/metrics", login);
        assert_eq!(metrics.status, status, "{login:?} {metrics:?}");
        assert_eq!(metrics.body.contains("kelp_raft_term"), status == 200);
        assert_eq!(
            metrics.head.contains("www-authenticate: Basic "),
            status == 401
        );
        // The password has its hash now, for which a probe would not wait long.
        assert_eq!(self.get("/livez", login).body, "ok\n");
        let ready = self.get("/readyz?verbose", login);
        assert_eq!(ready.status, 200, "{login:?} {ready:?}");
        assert_eq!(ready.body == "ok\n", status != 200, "{login:?} {ready:?}");
    }
}

#[test]
fn each_user_gets_its_paths_by_password_and_by_certificate() {
    let site = Site::public();
    site.enable();
    // One connection: no login outlasts its request.
    let mut kept = site.tls(None);
    for (name, _, status) in USERS {
        kept.check(Some((name, PASSWORD)), status);
        kept.check(None, 401);
        site.certified(name).check(None, status);
    }
    kept.check(Some(("m", "wrong")), 401);
    kept.check(Some(("nobody", PASSWORD)), 401);
    let mut certified = site.certified("m");
    certified.check(Some(("r", PASSWORD)), 403);
    certified.check(Some(("m", "wrong")), 401);
    site.has_metrics(&[
        r#"kelp_logins_total{port="http",method="password",result="ok"} 12"#,
        r#"kelp_logins_total{port="http",method="password",result="wrong_password"} 4"#,
        r#"kelp_logins_total{port="http",method="password",result="unknown_user"} 2"#,
        r#"kelp_logins_total{port="http",method="certificate",result="ok"} 7"#,
        r#"kelp_logins_total{port="http",method="anonymous",result="no_credential"} 5"#,
        r#"kelp_access_denied_requests_total{port="http"} 7"#,
    ]);
}

#[test]
fn plaintext_from_other_hosts_gets_only_the_probes_and_no_password_is_checked() {
    let site = Site::public();
    for login in [None, Some(("m", PASSWORD))] {
        let mut http = site.plaintext();
        for path in ["/livez", "/readyz?verbose"] {
            assert_eq!(http.get(path, login).body, "ok\n");
        }
        let refused = http.get("/metrics", login);
        assert_eq!(refused.status, 403);
        assert!(!refused.head.contains("www-authenticate"), "{refused:?}");
        assert!(http.try_get("/livez", None).is_none());
    }
    site.has_metrics(&[
        r#"kelp_logins_total{port="http",method="password",result="ok"} 0"#,
        r#"kelp_client_refused_connections_total{reason="plaintext"} 2"#,
    ]);
}

#[test]
fn expired_foreign_and_revoked_certificates_end_the_connection() {
    let site = Site::public();
    let (now, yesterday) = (SystemClock::new(), ManualClock::new());
    yesterday.set_wall(WallMillis::new(now.wall().get() - 86_400_000));
    let other = Authority::generate(site.0.authority.cluster(), &now, &rng());
    let revoked = certificate(&site.0.authority, "m", &now);
    let mut kept = site.tls(Some(&revoked));
    kept.check(None, 200);
    let der = CertificateDer::from_pem_slice(revoked.certificate_pem.as_bytes());
    let der = der.expect("valid");
    let (_, parsed) = x509_parser::parse_x509_certificate(&der).expect("valid");
    let revoke = CertsRequest::Revoke {
        serial: parsed.raw_serial_as_string().replace(':', ""),
        not_after_ms: None,
        force: false,
    };
    site.change(&AccessRequest::Certs(revoke).encode());
    let answer = kept.try_get("/metrics", None);
    assert!(answer.is_none_or(|answer| answer.status == 401));
    assert!(kept.try_get("/livez", None).is_none());
    for own in [
        revoked,
        certificate(&site.0.authority, "m", &yesterday),
        certificate(&other.expect("keys can be made"), "m", &now),
    ] {
        let mut http = site.tls(Some(&own));
        assert!(http.try_get("/readyz", None).is_none());
    }
}

#[test]
fn a_kept_connection_loses_what_its_user_loses() {
    let site = Site::public();
    let (mut certified, mut basic) = (site.certified("m"), site.tls(None));
    site.enable();
    for (rules, status) in [("on", 200), ("-@metrics", 403), ("+@metrics off", 401)] {
        site.change(&set_user("m", rules));
        certified.check(None, status);
        basic.check(Some(("m", PASSWORD)), status);
    }
}

#[test]
fn an_open_cluster_serves_and_lists_clients_without_a_user_until_it_is_closed() {
    let site = Site::local();
    let access = || {
        let status = block_on(site.admin().status()).expect("it has the right");
        serde_json::from_str::<Value>(&status).expect("JSON")["access"].take()
    };
    let mut connections = [site.plaintext(), site.certified("old")];
    for http in &mut connections {
        http.check(None, 200);
        http.check(Some(("scraper", "of a removed user")), 401);
        http.check(Some(("m", "wrong")), 401);
    }
    let open = access();
    assert_eq!(open["open_users"], json!(["default", "legacy"]));
    let clients = open["open_clients"].as_array().expect("a list").iter();
    let clients = clients.map(|own| json!([own["user"], own["address"], own["certificate"]]));
    assert_eq!(
        clients.collect::<Value>(),
        json!([
            ["legacy", "127.0.0.1", "old"],
            ["default", "127.0.0.1", null]
        ])
    );
    site.has_metrics(&[
        r#"kelp_access_open{user="legacy"} 1"#,
        r#"kelp_access_exposed{user="legacy"} 0"#,
    ]);

    site.enable();
    for http in &mut connections {
        http.check(None, 401);
    }
    connections[0].check(Some(("m", PASSWORD)), 200);
    let closed = json!({"open_users": [], "exposed": false, "open_clients": []});
    assert_eq!(access(), closed);
    eventually(|| {
        let text = block_on(site.admin().metrics()).ok()?;
        text.find("kelp_access_open{user=\"legacy\"} 0")
    });
}
