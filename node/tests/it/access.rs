//! Logins and rights on the binary port.
#![expect(clippy::unwrap_used, reason = "a failure fails the test")]

mod catching_up;
mod changes;
mod command_line;
mod databases;
mod matrix;
mod mixed;
mod recovery;

use std::sync::Arc;
use std::time::Duration;

use kelp_client::{ConnectError, Connection, ConnectionOptions, Login, Tls, TokioTransport};
use kelp_node::administration::{AccessRequest, Changed};
use kelp_node::certs::node_name;
use kelp_node::tls::default_provider;
use kelp_seams::{OsRng, SystemClock};
use kelp_wire::{ReadOptions, Request, Status, WriteOptions};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};
use tokio::time::Instant;

use crate::cluster::TestCluster;

/// Long enough that only a hang reaches it.
const TIMEOUT: Duration = Duration::from_secs(30);

/// How a client authenticates.
#[derive(Clone, Debug)]
enum As {
    Nobody,
    Password(String, String),
    Certificate(String),
}

/// A cluster whose client ports take plaintext, passwords and certificates.
fn start_with_logins(count: u16) -> TestCluster {
    TestCluster::configured(count, |options| options.logins = true)
}

fn certificate(name: &str) -> As {
    As::Certificate(name.to_owned())
}

async fn execute(connection: &Connection, request: &AccessRequest) {
    let (status, text) = ask(connection, request).await;
    assert_eq!(status, Status::Ok, "{text}");
}

async fn connect(cluster: &TestCluster, at: usize, who: &As) -> Result<Connection, ConnectError> {
    let mut options = ConnectionOptions::default();
    match who.clone() {
        As::Nobody => {}
        As::Password(user, password) => options.login = Some(Login { user, password }),
        As::Certificate(name) => options.tls = Some(tls(cluster, at, &name)),
    }
    let address = &cluster.nodes[at].member.client;
    Connection::open(&TokioTransport, address, &options, Instant::now() + TIMEOUT).await
}

fn tls(cluster: &TestCluster, at: usize, name: &str) -> Tls {
    let (authority, rng) = (&cluster.authority, OsRng::open().unwrap());
    let bundle = authority.issue_client(name, Duration::from_hours(1), &SystemClock::new(), &rng);
    let bundle = bundle.unwrap();
    let parse = |pem: &str| CertificateDer::from_pem_slice(pem.as_bytes()).unwrap();
    let mut roots = RootCertStore::empty();
    roots.add(parse(&bundle.authority_pem)).unwrap();
    let key = PrivateKeyDer::from_pem_slice(bundle.key_pem.as_bytes()).unwrap();
    let config = ClientConfig::builder_with_provider(default_provider())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_client_auth_cert(vec![parse(&bundle.certificate_pem)], key);
    let name = node_name(authority.cluster(), cluster.nodes[at].id);
    Tls {
        config: Arc::new(config.unwrap()),
        server_name: Some(name.try_into().unwrap()),
    }
}

/// The status and the text of a reply; `None` if the connection is closed.
async fn call(connection: &Connection, request: &Request<'_>) -> Option<(Status, String)> {
    let reply = connection
        .call(request, Instant::now() + TIMEOUT)
        .await
        .ok()?;
    Some((
        reply.status,
        String::from_utf8_lossy(&reply.value).into_owned(),
    ))
}

async fn status(connection: &Connection, request: &Request<'_>) -> Option<Status> {
    call(connection, request).await.map(|(status, _)| status)
}

async fn ask(connection: &Connection, request: &AccessRequest) -> (Status, String) {
    call(connection, &members(&request.encode())).await.unwrap()
}

/// Applies rules, and returns the login with a new generated password.
async fn add_user(administrator: &Connection, name: &str, rules: &str) -> As {
    let (status, text) = ask(administrator, &set_user(name, rules, true)).await;
    assert_eq!(status, Status::Ok, "{text}");
    let changed: Changed = serde_json::from_str(&text).unwrap();
    As::Password(name.to_owned(), changed.password.unwrap())
}

fn set_user(name: &str, rules: &str, generate_password: bool) -> AccessRequest {
    AccessRequest::SetUser {
        name: name.to_owned(),
        rules: rules.split_whitespace().map(str::to_owned).collect(),
        exists: None,
        generate_password,
    }
}

fn members(json: &str) -> Request<'_> {
    Request::Members {
        change: json.as_bytes(),
        deadline: None,
    }
}

fn get(key: &str) -> Request<'_> {
    Request::Get {
        database: 0,
        key: key.as_bytes(),
        without_value: false,
        options: ReadOptions::default(),
    }
}

fn put(key: &str) -> Request<'_> {
    Request::Put {
        database: 0,
        key: key.as_bytes(),
        value: b"1",
        options: WriteOptions::default(),
    }
}
