//! Who may read which path of the HTTP port, and what the node reports about logins.

mod console;

use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kelp_client::{BoxStream, Client, Login, TokioTransport, Transport as _};
use kelp_node::administration::{AccessRequest, CertsRequest};
use kelp_node::certs::{Authority, Bundle};
use kelp_node::tls::default_provider;
use kelp_seams::{Clock, ManualClock, OsRng, SystemClock, WallMillis};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio_rustls::TlsConnector;

use crate::cluster::{ClusterOptions, TestCluster, eventually, long_timeout, runtime};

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
struct Http(BufReader<BoxStream>);

#[derive(Debug)]
struct Response {
    status: u16,
    head: String,
    body: String,
}

/// Runs `test` on a new site.
fn on_site(is_http_public: bool, test: impl AsyncFnOnce(&Site)) {
    let options = ClusterOptions::with(|options| options.is_http_public = is_http_public);
    let site = Site(TestCluster::start_with(1, options));
    site.0.wait_for_leader();
    runtime().block_on(async {
        let client = site.0.client(0);
        for (name, rules, _) in USERS {
            let request = set_user(name, &format!("on >{PASSWORD} cert={name} {rules}"));
            // Users need a feature version, which the leader raises by itself.
            eventually(async || client.change_members(&request, &long_timeout()).await.ok()).await;
        }
        test(&site).await;
    });
}

fn set_user(name: &str, rules: &str) -> String {
    let request = AccessRequest::SetUser {
        name: name.to_owned(),
        rules: rules.split(' ').map(str::to_owned).collect(),
        exists: None,
        generate_password: false,
    };
    request.encode()
}

fn certificate(authority: &Authority, name: &str, clock: &dyn Clock) -> Bundle {
    let rng = OsRng::open().expect("the system has randomness");
    let issued = authority.issue_client(name, Duration::from_hours(1), clock, &rng);
    issued.expect("the name is valid")
}

impl Site {
    fn admin(&self) -> Client {
        let builder = Client::builder().endpoints([self.0.nodes[0].member.client.clone()]);
        let [user, password] = ["a", PASSWORD].map(str::to_owned);
        let client = builder.login(Login { user, password }).build();
        client.expect("valid endpoints")
    }

    async fn change(&self, request: &str) {
        let changed = self.admin().change_members(request, &long_timeout()).await;
        changed.expect("the administrator may do that");
    }

    async fn enable(&self) {
        self.change(&AccessRequest::SetAuth { on: true }.encode())
            .await;
    }

    async fn plaintext(&self) -> Http {
        let stream = TokioTransport.connect(&self.0.nodes[0].member.http).await;
        Http(BufReader::new(stream.expect("the port is open")))
    }

    async fn tls(&self, own: Option<&Bundle>) -> Http {
        let parse = |pem: &str| CertificateDer::from_pem_slice(pem.as_bytes()).expect("valid");
        let mut roots = RootCertStore::empty();
        let root = parse(self.0.authority.certificate_pem());
        roots.add(root).expect("a usable CA");
        let config = ClientConfig::builder_with_provider(default_provider())
            .with_safe_default_protocol_versions()
            .expect("it has versions")
            .with_root_certificates(roots);
        let config = match own {
            Some(own) => {
                let key = PrivateKeyDer::from_pem_slice(own.key_pem.as_bytes()).expect("valid");
                let config = config.with_client_auth_cert(vec![parse(&own.certificate_pem)], key);
                config.expect("the key fits")
            }
            None => config.with_no_client_auth(),
        };
        let name = "localhost".try_into().expect("a valid name");
        let stream = self.plaintext().await.0.into_inner();
        let stream = TlsConnector::from(Arc::new(config))
            .connect(name, stream)
            .await;
        Http(BufReader::new(Box::new(
            stream.expect("the node is trusted"),
        )))
    }

    async fn certified(&self, name: &str) -> Http {
        let own = certificate(&self.0.authority, name, &SystemClock::new());
        self.tls(Some(&own)).await
    }

    /// Asserts that the metrics have these lines.
    async fn has_metrics(&self, lines: &[&str]) {
        let text = self.admin().metrics().await.expect("it has the right");
        for line in lines {
            let (name, _) = line.split_once(' ').expect("a name and a value");
            assert_eq!(text.lines().find(|own| own.starts_with(name)), Some(*line));
        }
    }
}

impl Http {
    /// `None` if the node has closed the connection.
    async fn try_get(&mut self, path: &str, login: Option<(&str, &str)>) -> Option<Response> {
        let mut request = format!("GET {path} HTTP/1.1\r\nHost: kelp\r\n");
        if let Some((user, password)) = login {
            let login = STANDARD.encode(format!("{user}:{password}"));
            write!(request, "Authorization: Basic {login}\r\n").expect("a string takes it");
        }
        self.try_send(&(request + "\r\n")).await
    }

    async fn try_send(&mut self, request: &str) -> Option<Response> {
        self.0.write_all(request.as_bytes()).await.ok()?;
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            let read = self.0.read_line(&mut head).await;
            read.ok().filter(|bytes| *bytes > 0)?;
        }
        let length = head
            .lines()
            .find_map(|line| line.strip_prefix("content-length: "));
        let mut body = vec![0; length.expect("a length").parse().expect("a number")];
        self.0.read_exact(&mut body).await.expect("the whole body");
        Some(Response {
            status: head[9..12].parse().expect("a status"),
            body: String::from_utf8(body).expect("text"),
            head,
        })
    }

    async fn get(&mut self, path: &str, login: Option<(&str, &str)>) -> Response {
        self.try_get(path, login).await.expect("it is answered")
    }

    /// Checks all paths for a client that gets `status` for `/metrics`.
    async fn check(&mut self, login: Option<(&str, &str)>, status: u16) {
        let metrics = self.get("/metrics", login).await;
        assert_eq!(metrics.status, status, "{login:?} {metrics:?}");
        assert_eq!(metrics.body.contains("kelp_raft_term"), status == 200);
        assert_eq!(
            metrics.head.contains("www-authenticate: Basic "),
            status == 401
        );
        // The password has its hash now, for which a probe would not wait long.
        assert_eq!(self.get("/livez", login).await.body, "ok\n");
        let ready = self.get("/readyz?verbose", login).await;
        assert_eq!(ready.status, 200, "{login:?} {ready:?}");
        assert_eq!(ready.body == "ok\n", status != 200, "{login:?} {ready:?}");
    }
}

#[test]
fn each_user_gets_its_paths_by_password_and_by_certificate() {
    on_site(true, async |site| {
        site.enable().await;
        // One connection: no login outlasts its request.
        let mut kept = site.tls(None).await;
        for (name, _, status) in USERS {
            kept.check(Some((name, PASSWORD)), status).await;
            kept.check(None, 401).await;
            site.certified(name).await.check(None, status).await;
        }
        kept.check(Some(("m", "wrong")), 401).await;
        kept.check(Some(("nobody", PASSWORD)), 401).await;
        let mut certified = site.certified("m").await;
        certified.check(Some(("r", PASSWORD)), 403).await;
        certified.check(Some(("m", "wrong")), 401).await;
        site.has_metrics(&[
            r#"kelp_logins_total{port="http",method="password",result="ok"} 12"#,
            r#"kelp_logins_total{port="http",method="password",result="wrong_password"} 4"#,
            r#"kelp_logins_total{port="http",method="password",result="unknown_user"} 2"#,
            r#"kelp_logins_total{port="http",method="certificate",result="ok"} 7"#,
            r#"kelp_logins_total{port="http",method="anonymous",result="no_credential"} 5"#,
            r#"kelp_access_denied_requests_total{port="http"} 7"#,
        ])
        .await;
    });
}

#[test]
fn plaintext_from_other_hosts_gets_only_the_probes_and_no_password_is_checked() {
    on_site(true, async |site| {
        for login in [None, Some(("m", PASSWORD))] {
            let mut http = site.plaintext().await;
            for path in ["/livez", "/readyz?verbose"] {
                assert_eq!(http.get(path, login).await.body, "ok\n");
            }
            let refused = http.get("/metrics", login).await;
            assert_eq!(refused.status, 403);
            assert!(!refused.head.contains("www-authenticate"), "{refused:?}");
            assert!(http.try_get("/livez", None).await.is_none());
        }
        site.has_metrics(&[
            r#"kelp_logins_total{port="http",method="password",result="ok"} 0"#,
            r#"kelp_client_refused_connections_total{reason="plaintext"} 2"#,
        ])
        .await;
    });
}

#[test]
fn expired_foreign_and_revoked_certificates_end_the_connection() {
    on_site(true, async |site| {
        let (now, yesterday) = (SystemClock::new(), ManualClock::new());
        yesterday.set_wall(WallMillis::new(now.wall().get() - 86_400_000));
        let rng = OsRng::open().expect("the system has randomness");
        let other = Authority::generate(site.0.authority.cluster(), &now, &rng);
        let revoked = certificate(&site.0.authority, "m", &now);
        let mut kept = site.tls(Some(&revoked)).await;
        kept.check(None, 200).await;
        let der = CertificateDer::from_pem_slice(revoked.certificate_pem.as_bytes());
        let der = der.expect("valid");
        let (_, parsed) = x509_parser::parse_x509_certificate(&der).expect("valid");
        let revoke = CertsRequest::Revoke {
            serial: parsed.raw_serial_as_string().replace(':', ""),
            not_after_ms: None,
            force: false,
        };
        site.change(&AccessRequest::Certs(revoke).encode()).await;
        let answer = kept.try_get("/metrics", None).await;
        assert!(answer.is_none_or(|answer| answer.status == 401));
        assert!(kept.try_get("/livez", None).await.is_none());
        for own in [
            revoked,
            certificate(&site.0.authority, "m", &yesterday),
            certificate(&other.expect("keys can be made"), "m", &now),
        ] {
            let mut http = site.tls(Some(&own)).await;
            assert!(http.try_get("/readyz", None).await.is_none());
        }
    });
}

#[test]
fn a_kept_connection_loses_what_its_user_loses() {
    on_site(true, async |site| {
        let (mut certified, mut basic) = (site.certified("m").await, site.tls(None).await);
        site.enable().await;
        for (rules, status) in [("on", 200), ("-@metrics", 403), ("+@metrics off", 401)] {
            site.change(&set_user("m", rules)).await;
            certified.check(None, status).await;
            basic.check(Some(("m", PASSWORD)), status).await;
        }
    });
}

#[test]
fn an_open_cluster_serves_and_lists_clients_without_a_user_until_it_is_closed() {
    on_site(false, async |site| {
        let access = async || {
            let status = site.admin().status().await.expect("it has the right");
            serde_json::from_str::<Value>(&status).expect("JSON")["access"].take()
        };
        let mut connections = [site.plaintext().await, site.certified("old").await];
        for http in &mut connections {
            http.check(None, 200).await;
            http.check(Some(("scraper", "of another service")), 200)
                .await;
            http.check(Some(("m", "wrong")), 401).await;
        }
        let open = access().await;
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
        ])
        .await;

        site.enable().await;
        for http in &mut connections {
            http.check(None, 401).await;
        }
        connections[0].check(Some(("m", PASSWORD)), 200).await;
        let closed = json!({"open_users": [], "exposed": false, "open_clients": []});
        assert_eq!(access().await, closed);
        eventually(async || {
            let text = site.admin().metrics().await.ok()?;
            text.find("kelp_access_open{user=\"legacy\"} 0")
        })
        .await;
    });
}
