//! Exchanges the token in a file for the credentials of a role, by `AssumeRoleWithWebIdentity` of
//! Amazon's Security Token Service (STS). EKS mounts such a token for a service account.

use std::path::PathBuf;

use kelp_storage::seams::Vfs;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use super::provider::{self, Protocol, Provider};
use super::source::Issued;
use super::text_file;
use crate::error::{RepositoryError, Result};
use crate::store::s3::config::Variables;
use crate::store::s3::endpoint;
use crate::store::s3::xml::{self, child, text_of};

const TOKEN_VARIABLE: &str = "AWS_WEB_IDENTITY_TOKEN_FILE";

const PROTOCOL: Protocol = Protocol {
    allows_proxy: true,
    parse,
    error_code,
    advice: "AWS_ROLE_ARN, the role's trust policy, AWS_WEB_IDENTITY_TOKEN_FILE and AWS_ENDPOINT_URL_STS",
};

pub(in crate::store::s3) struct WebIdentity {
    provider: Provider,
    token_file: PathBuf,
    role: String,
    session: String,
}

impl WebIdentity {
    pub(super) fn named_by(variables: Variables<'_>, region: &str) -> Result<Option<Self>> {
        let invalid = |text: &str| RepositoryError::Configuration(text.to_owned());
        let Some(token_file) = variables(TOKEN_VARIABLE) else {
            return Ok(None);
        };
        let role = variables("AWS_ROLE_ARN")
            .ok_or_else(|| invalid("AWS_WEB_IDENTITY_TOKEN_FILE needs AWS_ROLE_ARN"))?;
        let given = variables("AWS_ENDPOINT_URL_STS").or_else(|| variables("AWS_ENDPOINT_URL"));
        let uri = provider::parse_uri(&given.unwrap_or_else(|| endpoint::at_amazon("sts", region)))
            .ok_or_else(|| {
                invalid("AWS_ENDPOINT_URL_STS must be a URL such as https://sts.example")
            })?;
        Ok(Some(Self {
            provider: Provider::new(uri, &PROTOCOL, variables)?,
            token_file: token_file.into(),
            role,
            session: variables("AWS_ROLE_SESSION_NAME").unwrap_or_else(|| "kelp".to_owned()),
        }))
    }

    /// Reads the token each time, because Kubernetes replaces it.
    pub(super) fn fetch(&self, vfs: &dyn Vfs) -> Result<Issued> {
        let token = text_file::read_token(vfs, &self.token_file, TOKEN_VARIABLE)?;
        let [role, session, encoded] = [&self.role, &self.session, &token]
            .map(|value| utf8_percent_encode(value, NON_ALPHANUMERIC));
        let form = format!(
            "Action=AssumeRoleWithWebIdentity&Version=2011-06-15\
             &RoleArn={role}&RoleSessionName={session}&WebIdentityToken={encoded}"
        );
        self.provider.ask(Some(&form), Some(&token))
    }
}

pub(super) fn parse(reply: &str) -> Option<Issued> {
    let document = xml::parse(reply, "AssumeRoleWithWebIdentityResponse")?;
    let result = child(document.root_element(), "AssumeRoleWithWebIdentityResult")?;
    let issued = child(result, "Credentials")?;
    let parts =
        ["AccessKeyId", "SecretAccessKey", "SessionToken"].map(|name| text_of(issued, name));
    Issued::new(parts, text_of(issued, "Expiration"))
}

fn error_code(reply: &str) -> Option<String> {
    let document = xml::parse(reply, "ErrorResponse")?;
    let error = child(document.root_element(), "Error")?;
    text_of(error, "Code").map(str::to_owned)
}
