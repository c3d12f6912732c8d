//! The file of `kelp login`. Format: `docs/formats/logins.md`.
//!
//! A saved password is used only for the endpoints that it was saved for.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use kelp_command::words::for_shell;
use kelp_command::{Environment, Exit, Failure, files};
use kelp_state::ClusterId;
use kelp_transfer::text;
use serde::{Deserialize, Serialize};

use super::output::printable;

const VERSION: u32 = 1;

/// Enough for thousands of clusters.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// One login. It has no `Debug`, because it holds the password.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SavedLogin {
    pub(crate) endpoints: Vec<String>,
    #[serde(with = "cluster_id")]
    pub(crate) cluster_id: ClusterId,
    /// The absolute path of the CA certificate; `None` for plaintext on loopback.
    pub(crate) ca: Option<PathBuf>,
    pub(crate) user: String,
    pub(crate) password: String,
}

/// The contents of the file. Invariant: no endpoint is in two logins.
#[derive(Serialize, Deserialize)]
pub(crate) struct SavedLogins {
    version: u32,
    logins: Vec<SavedLogin>,
}

#[derive(Deserialize)]
struct Versioned {
    version: u32,
}

impl SavedLogin {
    /// Why it does not apply to a command, and what to do; `None` if it applies.
    pub(crate) fn obstacle(
        &self,
        endpoints: &[String],
        user: Option<&str>,
        needs_password: bool,
    ) -> Option<String> {
        let saved_user = for_shell(printable(&self.user));
        let ca = self.ca.as_ref().map(|ca| for_shell(ca.display()));
        let flag = ca.map_or_default(|ca| format!(" --ca {ca}"));
        if let Some(new) = endpoints.iter().find(|own| !self.endpoints.contains(own)) {
            return Some(format!(
                "the saved login is not used, because it was not saved for {new}: run \
                 `kelp login{flag} --user {saved_user}` with the new endpoints"
            ));
        }
        let cause = if user.is_some_and(|user| user != self.user) {
            format!("the command names another user than {saved_user}")
        } else if needs_password {
            return None;
        } else {
            "the command has its own password or certificate".to_owned()
        };
        Some(match self.ca {
            Some(_) => {
                format!("the saved login and its CA are not used, because {cause}: give{flag}")
            }
            None => format!("the saved login is not used, because {cause}"),
        })
    }
}

impl SavedLogins {
    /// The path of the file; `None` if the environment names no home.
    pub(crate) fn path(environment: Environment<'_>) -> Option<PathBuf> {
        let path = |name: &str| environment(name).filter(|text| !text.is_empty());
        let path = |name: &str| path(name).map(PathBuf::from);
        path("KELP_LOGIN_FILE").or_else(|| {
            let folder = path("XDG_CONFIG_HOME").or_else(|| Some(path("HOME")?.join(".config")));
            Some(folder?.join("kelp/logins.json"))
        })
    }

    /// Reads the file. One that this user cannot see holds no login of this user: `sudo` and
    /// service managers often keep another user's `HOME`.
    pub(crate) fn read(path: &Path) -> Result<Self, Failure> {
        let unusable = |problem: &str| {
            Failure::unusable(path, problem).hint("`kelp logout --all` removes the file")
        };
        let bytes = match files::read(path, FILE_BYTES_MAX) {
            Ok(bytes) => bytes,
            Err(error) => match error.kind() {
                ErrorKind::NotFound | ErrorKind::NotADirectory | ErrorKind::PermissionDenied => {
                    return Ok(Self {
                        version: VERSION,
                        logins: Vec::new(),
                    });
                }
                _ => return Err(Failure::file(Exit::Usage, path, &error)),
            },
        };
        if !files::is_private(path).map_err(|error| Failure::file(Exit::Usage, path, &error))? {
            return Err(unusable("other users have access to it: `chmod 600` it"));
        }
        Self::decode(&bytes).map_err(|problem| unusable(&problem))
    }

    /// The login that was saved for any of `endpoints`. It may not [apply](SavedLogin::obstacle).
    pub(crate) fn find(self, endpoints: &[String]) -> Option<SavedLogin> {
        let mut logins = self.logins.into_iter();
        logins.find(|login| endpoints.iter().any(|own| login.endpoints.contains(own)))
    }

    /// Removes the logins for any of `endpoints`, and returns whether there was one.
    pub(crate) fn remove(&mut self, endpoints: &[String]) -> bool {
        let count = self.logins.len();
        self.logins
            .retain(|login| !endpoints.iter().any(|own| login.endpoints.contains(own)));
        self.logins.len() < count
    }

    /// Adds a login, which replaces those for any of its endpoints.
    pub(crate) fn insert(&mut self, login: SavedLogin) {
        self.remove(&login.endpoints);
        self.logins.push(login);
    }

    /// Replaces the file, or removes it if no login is left.
    pub(crate) fn write(&self, path: &Path) -> Result<(), Failure> {
        let written = if self.logins.is_empty() {
            files::remove(path)
        } else {
            self.encode()
                .map_err(std::io::Error::other)
                .and_then(|json| files::write_privately(path, json.as_bytes()))
        };
        written.map_err(|error| Failure::file(Exit::Refused, path, &error))
    }

    /// Fails for a path that is not UTF-8.
    fn encode(&self) -> serde_json::Result<String> {
        serde_json::to_string_pretty(self).map(|json| json + "\n")
    }

    /// The error quotes nothing, since that may be a password.
    fn decode(bytes: &[u8]) -> Result<Self, String> {
        let bytes = text::without_bom(bytes);
        let damaged = |error: serde_json::Error| format!("damaged in line {}", error.line());
        match serde_json::from_slice(bytes).map_err(damaged)? {
            Versioned { version: VERSION } => serde_json::from_slice(bytes).map_err(damaged),
            Versioned { version } => Err(format!(
                "it has format version {version}, and only {VERSION} is known"
            )),
        }
    }
}

/// A cluster id as 32 hexadecimal digits.
mod cluster_id {
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serializer};

    use super::ClusterId;

    pub(super) fn serialize<S: Serializer>(id: &ClusterId, out: S) -> Result<S::Ok, S::Error> {
        out.collect_str(id)
    }

    pub(super) fn deserialize<'a, D: Deserializer<'a>>(input: D) -> Result<ClusterId, D::Error> {
        let number = u128::from_str_radix(&String::deserialize(input)?, 16);
        Ok(ClusterId::new(number.map_err(Error::custom)?.to_be_bytes()))
    }
}

#[cfg(test)]
mod tests;
