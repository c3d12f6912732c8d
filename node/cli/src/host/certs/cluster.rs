//! `kelp certs list`, `trust`, `distrust`, `revoke` and `renew`, which ask a running cluster.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Subcommand;
use kelp_admin::certs::{CertificateSummary, pem, read_public, summarize_der};
use kelp_command::{Exit, Failure, files, terminal};
use kelp_server::ports::services::administration::{AccessRequest, CertsInfo, CertsRequest};
use rustls::pki_types::CertificateDer;

use super::listing;
use crate::access::request::send;
use crate::base::output::print;
use crate::base::{ClientArgs, Context};
use crate::cluster::node_name::NodeName;

/// The node waits for members that are down, and for their renewals.
const TIMEOUT_MIN: Duration = Duration::from_secs(20);

/// The digits from which a word is a serial number without a prefix. Public CAs must use 64 random
/// bits, and no file name is so long and only hexadecimal by chance.
const BARE_SERIAL_DIGITS_MIN: usize = 16;

#[derive(Debug, Subcommand)]
pub(super) enum ClusterCommand {
    /// List the CAs, the certificates of the members, and the revocations
    List {
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Accept node and client certificates of another CA too, on all nodes
    Trust {
        /// The certificate of the CA
        #[arg(value_name = "FILE")]
        file: PathBuf,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Refuse all certificates of a CA, and close their connections
    Distrust {
        /// The certificate of the CA, or its id in `kelp certs list`
        #[arg(value_name = "FILE|ID")]
        which: String,
        /// Even if a member needs the CA or does not answer
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Refuse one certificate for ever, and close its connections
    Revoke {
        /// The certificate, or its serial number in hexadecimal; write 0x before a short one
        #[arg(value_name = "FILE|SERIAL")]
        which: String,
        /// Even if a member or this command uses it
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Make members that run with --renew-certs renew their certificates now
    Renew {
        /// Only this member [default: all]
        #[arg(long, value_name = "N")]
        node: Option<NodeName>,
        #[command(flatten)]
        client: ClientArgs,
    },
}

pub(super) fn run(command: ClusterCommand, context: Context<'_>) -> Result<Exit, Failure> {
    let mut renewed = None;
    let (client, mut request) = match command {
        ClusterCommand::List { client } => (client, CertsRequest::List),
        ClusterCommand::Renew { node, client } => {
            renewed = node;
            (client, CertsRequest::Renew { node: None })
        }
        // Only the certificates are sent, also if the file holds a key too.
        ClusterCommand::Trust { file, client } => {
            let pem = pem::encode(&read_certificates(&file)?);
            (client, CertsRequest::Trust { pem })
        }
        ClusterCommand::Distrust {
            which,
            force,
            client,
        } => {
            let id = id_of(&which)?;
            (client, CertsRequest::Distrust { id, force })
        }
        ClusterCommand::Revoke {
            which,
            force,
            client,
        } => (client, revocation(&which, force)?),
    };
    let mut target = client.resolve(context)?;
    if !target.is_timeout_given {
        target.timeout = TIMEOUT_MIN;
    }
    if let Some(name) = renewed {
        let node = Some(kelp_command::block_on(name.id(&target))?);
        request = CertsRequest::Renew { node };
    }
    let info: CertsInfo = send(&target, &AccessRequest::Certs(request.clone()))?;
    let list = || print(target.output, &info, || listing::tables(&info));
    match request {
        CertsRequest::Renew { .. } => {
            list()?;
            if info.members.iter().any(|member| member.error.is_some()) {
                return Err(Failure::refused("not all certificates were renewed"));
            }
        }
        CertsRequest::Trust { .. } => terminal::message(
            "the cluster trusts it; add it to the ca.crt of all clients before a node gets a \
             certificate of it",
        ),
        CertsRequest::Distrust { id, .. } => terminal::message(format!("distrusted the CA {id}")),
        CertsRequest::Revoke { serial, .. } => terminal::message(format!("revoked {serial}")),
        _ => return list(),
    }
    Ok(Exit::Done)
}

fn id_of(which: &str) -> Result<String, Failure> {
    let path = Path::new(which);
    if !is_file(which) {
        return Ok(which.to_ascii_lowercase());
    }
    match read_summaries(path)?.as_slice() {
        [only] => Ok(pem::key_id(only)),
        _ => Err(Failure::usage(format!(
            "{which} has several certificates: give the id of one, as `kelp certs list` shows it"
        ))),
    }
}

fn revocation(which: &str, force: bool) -> Result<CertsRequest, Failure> {
    let (serial, not_after_ms) = if is_file(which) {
        let leaf = read_summaries(Path::new(which))?.swap_remove(0);
        if leaf.is_ca {
            return Err(Failure::usage(format!(
                "{which} is a CA: use `kelp certs distrust`"
            )));
        }
        (leaf.serial_bytes, Some(leaf.not_after.get()))
    } else if looks_like_serial(which) {
        (pem::parse_serial(which).map_err(Failure::usage)?, None)
    } else {
        let failure = Failure::usage(format!("there is no file '{which}'"));
        return Err(failure.hint("write a short serial number with 0x before it, or with colons"));
    };
    Ok(CertsRequest::Revoke {
        serial: hex::encode(&serial),
        not_after_ms,
        force,
    })
}

/// A revocation cannot be undone, so a word such as `ca` or `db-1` must not count as a number.
fn looks_like_serial(text: &str) -> bool {
    let digit_count = text.chars().filter(char::is_ascii_hexdigit).count();
    digit_count >= BARE_SERIAL_DIGITS_MIN
        || text.contains(':')
        || text.starts_with("0x")
        || text.starts_with("serial=")
}

/// A mistyped path is reported as a missing file, not as a bad number.
fn is_file(which: &str) -> bool {
    which.contains(['/', '.']) || files::exists(Path::new(which))
}

pub(super) fn read_certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, Failure> {
    let text = read_public(path).map_err(|error| Failure::caused(Exit::Usage, &error))?;
    pem::certificates(&text).map_err(|reason| Failure::unusable(path, reason))
}

fn read_summaries(path: &Path) -> Result<Vec<CertificateSummary>, Failure> {
    let certificates = read_certificates(path)?;
    let summaries: Result<_, _> = certificates.iter().map(summarize_der).collect();
    summaries.map_err(|reason| Failure::unusable(path, reason))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_word_that_may_be_a_mistyped_file_name_is_no_serial_number() {
        for word in ["ca", "db-1", "cafe", "12", "app", "deadbeef", "cafe.crt"] {
            let failure = revocation(word, false).unwrap_err();
            assert_eq!(failure.exit, Exit::Usage);
            assert!(failure.message.contains(word), "{failure}");
        }
        for (text, expected) in [
            ("0xca", "ca"),
            ("serial=CA", "ca"),
            ("00:ca", "ca"),
            ("5c1f09e27a5c1f09", "5c1f09e27a5c1f09"),
            ("5c-1f-09-e2-7a-5c-1f-09", "5c1f09e27a5c1f09"),
        ] {
            let Ok(CertsRequest::Revoke { serial, .. }) = revocation(text, false) else {
                panic!("{text}");
            };
            assert_eq!(serial, expected);
        }
    }
}
