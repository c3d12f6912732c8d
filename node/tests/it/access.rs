//! Logins and rights on the binary port.

mod catching_up;
mod changes;
mod command_line;
mod databases;
mod globs;
mod matrix;
mod mixed;
mod recovery;
mod reports;

use std::time::Duration;

use kelp_client::{ConnectError, Connection, ConnectionOptions, Login, TokioTransport};
use kelp_server::ports::services::administration::{AccessRequest, Changed};
use kelp_test_kit::Kelp;
use kelp_wire::{Request, Status};
use tokio::time::Instant;

use crate::cluster::{TIMEOUT, TestCluster};
use crate::raw::{get_request, put_request};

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
    assert_eq!(status, Status::Ok, "{}: {text}", request.encode());
}

async fn connect(cluster: &TestCluster, at: usize, who: &As) -> Result<Connection, ConnectError> {
    let mut options = ConnectionOptions::default();
    match who.clone() {
        As::Nobody => {}
        As::Password(user, password) => options.login = Some(Login { user, password }),
        As::Certificate(name) => {
            options.tls = Some(cluster.client_tls(at, Some(&cluster.certificate(&name))));
        }
    }
    let address = &cluster.nodes[at].member.client;
    Connection::open(&TokioTransport, address, &options, Instant::now() + TIMEOUT).await
}

/// A connection that the node must accept.
async fn accepted(cluster: &TestCluster, at: usize, who: &As) -> Connection {
    connect(cluster, at, who).await.unwrap()
}

/// The status and the text of a reply; `None` if the connection is closed.
async fn call(connection: &Connection, request: &Request<'_>) -> Option<(Status, String)> {
    let reply = connection.call(request, Instant::now() + TIMEOUT);
    let reply = reply.await.ok()?;
    let text = String::from_utf8_lossy(&reply.value).into_owned();
    Some((reply.status, text))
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

/// Runs `kelp user add`, and saves the password in the file `name`. Returns the flags of the login.
pub(crate) fn add_login(kelp: &Kelp, name: &str, rights: &str) -> String {
    let password = kelp.succeeds(&format!("user add {name} {rights} -o raw"));
    let file = kelp.path(name);
    std::fs::write(&file, password).unwrap();
    format!("--user {name} --password-file {}", file.display())
}

pub(crate) fn set_user(name: &str, rules: &str, generate_password: bool) -> AccessRequest {
    AccessRequest::SetUser {
        name: name.to_owned(),
        rules: rules.split_whitespace().map(str::to_owned).collect(),
        exists: None,
        generate_password,
    }
}

pub(crate) fn audit() -> AccessRequest {
    AccessRequest::Audit {
        first: 0,
        last_count: None,
    }
}

pub(crate) fn members(json: &str) -> Request<'_> {
    Request::Members {
        change: json.as_bytes(),
        deadline: None,
    }
}

fn get(key: &str) -> Request<'_> {
    get_request(key.as_bytes(), None)
}

fn put(key: &str) -> Request<'_> {
    put_request(key.as_bytes(), b"1", None)
}
