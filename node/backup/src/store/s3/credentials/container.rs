//! Gets credentials from the agent of a container platform: ECS, or EKS Pod Identity.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::PathBuf;

use kelp_storage::seams::Vfs;
use serde_json::{Map, Value};
use ureq::http::Uri;

use super::provider::{self, Protocol, Provider};
use super::source::Issued;
use super::text_file;
use crate::error::{RepositoryError, Result};
use crate::store::s3::agent::{self, Server};
use crate::store::s3::config::Variables;

const TOKEN_VARIABLE: &str = "AWS_CONTAINER_AUTHORIZATION_TOKEN";
const TOKEN_FILE_VARIABLE: &str = "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE";

const ECS: Ipv4Addr = Ipv4Addr::new(169, 254, 170, 2);
/// The agents of ECS and of EKS. Besides loopback, the SDKs allow plain HTTP only to these.
const AGENTS: [IpAddr; 3] = [
    IpAddr::V4(ECS),
    IpAddr::V4(Ipv4Addr::new(169, 254, 170, 23)),
    IpAddr::V6(Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x23)),
];

const PROTOCOL: Protocol = Protocol {
    allows_proxy: false,
    parse,
    error_code,
    advice: "the AWS_CONTAINER_ variables, and the role of the task or pod",
};

pub(in crate::store::s3) struct Container {
    provider: Provider,
    token: Option<Token>,
}

enum Token {
    Fixed(String),
    /// It is read each time, because Kubernetes replaces it.
    File(PathBuf),
}

impl Container {
    pub(super) fn named_by(variables: Variables<'_>) -> Result<Option<Self>> {
        let relative = variables("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI");
        let uri = match (relative, variables("AWS_CONTAINER_CREDENTIALS_FULL_URI")) {
            (Some(path), _) => relative_uri(&path)?,
            (None, Some(text)) => full_uri(&text)?,
            (None, None) => return Ok(None),
        };
        let token = match (variables(TOKEN_FILE_VARIABLE), variables(TOKEN_VARIABLE)) {
            (Some(path), _) => Some(Token::File(path.into())),
            (None, Some(text)) => Some(Token::Fixed(text_file::checked_token(
                &text,
                TOKEN_VARIABLE,
            )?)),
            (None, None) => None,
        };
        let provider = Provider::new(uri, &PROTOCOL, variables)?;
        Ok(Some(Self { provider, token }))
    }

    pub(super) fn fetch(&self, vfs: &dyn Vfs) -> Result<Issued> {
        let token = match &self.token {
            Some(Token::Fixed(token)) => Some(token.clone()),
            Some(Token::File(path)) => Some(text_file::read_token(vfs, path, TOKEN_FILE_VARIABLE)?),
            None => None,
        };
        self.provider.ask(None, token.as_deref())
    }
}

/// Without a slash first, the text would continue the host.
fn relative_uri(path: &str) -> Result<Uri> {
    let uri = provider::parse_uri(&format!("http://{ECS}{path}"));
    uri.filter(|_| path.starts_with('/')).ok_or_else(|| {
        let text = "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI is not a path that begins with /";
        RepositoryError::Configuration(text.to_owned())
    })
}

/// No name but `localhost` counts as loopback: its address could change after a check.
fn full_uri(text: &str) -> Result<Uri> {
    let is_local = |host: &str| {
        agent::is_loopback(host) || agent::address(host).is_some_and(|own| AGENTS.contains(&own))
    };
    let is_allowed = |uri: &Uri| Server::of(uri).is_https || uri.host().is_some_and(is_local);
    provider::parse_uri(text).filter(is_allowed).ok_or_else(|| {
        let text = "AWS_CONTAINER_CREDENTIALS_FULL_URI must be an https URL, or an http URL of \
                    loopback, 169.254.170.2, 169.254.170.23 or [fd00:ec2::23]";
        RepositoryError::Configuration(text.to_owned())
    })
}

pub(super) fn parse(reply: &str) -> Option<Issued> {
    let fields = serde_json::from_str(reply).ok()?;
    let parts = ["AccessKeyId", "SecretAccessKey", "Token"].map(|name| field(&fields, name));
    let is_success = field(&fields, "Code").is_none_or(|code| code == "Success");
    Issued::new(parts, field(&fields, "Expiration")).filter(|_| is_success)
}

fn error_code(reply: &str) -> Option<String> {
    field(&serde_json::from_str(reply).ok()?, "Code").map(str::to_owned)
}

/// Agents differ in the case of their keys.
fn field<'a>(fields: &'a Map<String, Value>, name: &str) -> Option<&'a str> {
    let (_, value) = fields
        .iter()
        .find(|(own, _)| own.eq_ignore_ascii_case(name))?;
    value.as_str()
}

/// These tests only parse text. They make no client and send nothing.
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_relative_uri_stays_on_the_host_of_ecs() {
        let uri = relative_uri("/v2/credentials/id?a=b").unwrap();
        assert_eq!(
            uri.to_string(),
            "http://169.254.170.2/v2/credentials/id?a=b"
        );
        assert_eq!(
            relative_uri("//a.example/").unwrap().host(),
            Some("169.254.170.2")
        );
        for path in ["v2", "3/v1", ".a.example/", "@a.example/", ":81/", "/a b"] {
            assert!(relative_uri(path).is_err(), "{path}");
        }
    }

    #[test]
    fn plain_http_is_allowed_only_to_loopback_and_the_agents() {
        for (host, is_allowed) in [
            ("localhost:81", true),
            ("127.8.9.10", true),
            ("[::1]:81", true),
            ("169.254.170.2", true),
            ("169.254.170.23", true),
            ("[fd00:ec2::23]", true),
            ("169.254.169.254", false),
            ("[fd00:ec2::254]", false),
            ("10.0.0.1", false),
            ("0.0.0.0", false),
            ("a.example", false),
            ("a.localhost", false),
            ("127.0.0.1.a.example", false),
        ] {
            assert_eq!(
                full_uri(&format!("http://{host}/v1")).is_ok(),
                is_allowed,
                "{host}"
            );
            assert!(full_uri(&format!("https://{host}/v1")).is_ok(), "{host}");
        }
        for text in [
            "http://localhost@a.example/",
            "ftp://localhost/",
            "localhost",
            "/v1",
        ] {
            assert!(full_uri(text).is_err(), "{text}");
        }
    }
}
