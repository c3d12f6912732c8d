//! Reads the keys of one profile from a shared credentials file.
//!
//! The SDKs differ in the details of this format. The parser accepts what any of them does, and no
//! message quotes a line.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use kelp_storage::seams::Vfs;

use super::source::Issued;
use super::text_file;
use crate::error::{RepositoryError, Result};
use crate::store::s3::config::Variables;

const FILE_VARIABLE: &str = "AWS_SHARED_CREDENTIALS_FILE";
const DEFAULT_FILE: &str = "~/.aws/credentials";

pub(in crate::store::s3) struct Profile {
    name: String,
    path: PathBuf,
    /// The file, for messages.
    role: &'static str,
}

impl Profile {
    pub(super) fn named_by(variables: Variables<'_>) -> Result<Option<Self>> {
        let name = variables("AWS_PROFILE");
        let (path, role) = match variables(FILE_VARIABLE) {
            Some(path) => (path, FILE_VARIABLE),
            None if name.is_some() => (DEFAULT_FILE.to_owned(), DEFAULT_FILE),
            None => return Ok(None),
        };
        let path = match (path.strip_prefix("~/"), variables("HOME")) {
            (None, _) => PathBuf::from(&path),
            (Some(rest), Some(home)) => Path::new(&home).join(rest),
            (Some(_), None) => {
                let text = format!("HOME is not set: give {FILE_VARIABLE} a full path");
                return Err(RepositoryError::Configuration(text));
            }
        };
        let name = name.unwrap_or_else(|| "default".to_owned());
        Ok(Some(Self { name, path, role }))
    }

    pub(super) fn fetch(&self, vfs: &dyn Vfs) -> Result<Issued> {
        let Self { name, path, role } = self;
        parse(&text_file::read(vfs, path, role)?, name).ok_or_else(|| {
            RepositoryError::Configuration(format!(
                "{role} has no section [{name}] with aws_access_key_id and aws_secret_access_key; \
                 check AWS_PROFILE"
            ))
        })
    }
}

/// A repeated section continues the earlier one, and the last value of a key counts.
pub(super) fn parse(file: &str, profile: &str) -> Option<Issued> {
    let (mut values, mut is_chosen) = (BTreeMap::new(), false);
    for line in file.split(['\n', '\r']).map(without_comment) {
        if let Some(header) = line.strip_prefix('[') {
            is_chosen = header
                .split_once(']')
                .is_some_and(|(name, _)| name.trim() == profile);
        } else if is_chosen && let Some((key, value)) = line.split_once(['=', ':']) {
            values.insert(
                key.trim().to_ascii_lowercase(),
                value.trim().trim_matches(['"', '\'']),
            );
        }
    }
    let value = |key: &str| values.get(key).copied();
    let token = value("aws_session_token").or_else(|| value("aws_security_token"));
    Issued::new(
        [
            value("aws_access_key_id"),
            value("aws_secret_access_key"),
            token,
        ],
        None,
    )
}

/// A comment begins a line or follows white space. Elsewhere, `#` and `;` are a part of a secret.
fn without_comment(line: &str) -> &str {
    let mut before = line
        .match_indices(['#', ';'])
        .map(|(start, _)| &line[..start]);
    let before = before.find(|text| text.is_empty() || text.ends_with(char::is_whitespace));
    before.unwrap_or(line).trim()
}
