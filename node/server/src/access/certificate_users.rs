//! Decides by the names in a client's certificate which user it stands for.

use kelp_admin::certs::Identity;
use kelp_state::ClusterId;
use kelp_state::access::{AccessTable, CertificateId, Credential, SerialId};

use crate::security::tls::ClientCertificate;

/// A Kelp client name decides first, then the whole names. Names of two users decide nothing.
/// Nor does a certificate with a removed name fall to another of its names, which may have more rights.
pub(super) fn credential_of(
    certificate: &ClientCertificate,
    cluster: ClusterId,
    table: &AccessTable,
) -> Option<Credential> {
    let client = match &certificate.identity {
        Identity::Node(of, _) if *of == cluster => Some("admin"),
        Identity::Client(of, name) if *of == cluster => Some(name.as_str()),
        _ => None,
    };
    let whole = certificate.names.iter().filter(|name| is_whole_name(name));
    let mut all = client.into_iter().chain(whole.clone().map(String::as_str));
    let has_removed = all.any(|name| table.is_removed_certificate(name));
    let mut named = whole.filter_map(|name| Some((name, table.user_with_certificate(name)?.id)));
    let name = match (client, named.next()) {
        (Some(client), _) if table.user_with_certificate(client).is_some() => client,
        _ if has_removed => return None,
        (_, Some((name, user))) => named.all(|(_, other)| other == user).then_some(name)?,
        (client, None) => client?,
    };
    Some(Credential::Certificate {
        name: CertificateId::of(name),
        serial: SerialId::of(&certificate.serial),
        is_of_cluster: client.is_some(),
    })
}

/// Whether it is a DNS name, URI or email address. A single word is a client name of the cluster's
/// CA, which no other CA may claim.
pub(super) fn is_whole_name(name: &str) -> bool {
    name.contains(['.', ':', '@'])
}
