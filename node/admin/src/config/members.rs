//! Parses the initial members from `--join` and `--member`, and checks them against each other and
//! against the node's own listeners.
//!
//! Any member may bootstrap the cluster from the list, so it must match each node's own options.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

/// The most initial members: a larger quorum costs more than it protects.
const MEMBERS_MAX: usize = 9;
/// The length of a DNS label. Names appear in tables and metric labels.
const NAME_BYTES_MAX: usize = 63;

/// One initial member of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberSettings {
    /// The node id, from 1.
    pub id: u16,
    /// Its name.
    pub name: String,
    /// Where other nodes reach it.
    pub peer: String,
    /// Where clients reach it.
    pub client: String,
    /// Where its metrics are.
    pub http: String,
}

impl MemberSettings {
    /// A member of `--join`: `[NAME=]HOST:PORT`, the peer address. The client port is one below,
    /// the HTTP port one above.
    pub fn of_join(id: u16, text: &str) -> Result<Self, String> {
        let Some((name, peer)) = text.split_once('=') else {
            return Self::of_peer(id, text);
        };
        check_name(name)?;
        Ok(Self {
            name: name.to_owned(),
            ..Self::of_peer(id, peer)?
        })
    }

    fn of_peer(id: u16, peer: &str) -> Result<Self, String> {
        let (host, port) = host_and_port(peer)?;
        let neighbour = |port: Option<u16>| {
            port.map(|port| format!("{host}:{port}"))
                .ok_or_else(|| format!("{peer}: no port beside it for clients and HTTP"))
        };
        Ok(Self {
            id,
            name: format!("n{id}"),
            peer: peer.to_owned(),
            client: neighbour(port.checked_sub(1).filter(|port| *port != 0))?,
            http: neighbour(port.checked_add(1))?,
        })
    }

    /// A member of `--member`: `id=1,peer=HOST:PORT[,name=..][,client=..][,http=..]`.
    pub fn of_text(text: &str) -> Result<Self, String> {
        let (mut id, mut peer, mut name, mut client, mut http) = (None, None, None, None, None);
        for part in text.split(',') {
            let (key, value) = part
                .split_once('=')
                .ok_or_else(|| format!("'{part}' is not KEY=VALUE"))?;
            let slot = match key.trim() {
                "id" => &mut id,
                "peer" => &mut peer,
                "name" => &mut name,
                "client" => &mut client,
                "http" => &mut http,
                other => {
                    return Err(format!(
                        "'{other}' is not one of id, peer, name, client, http"
                    ));
                }
            };
            *slot = Some(value.trim());
        }
        let id = id
            .and_then(|id| id.parse::<u16>().ok())
            .filter(|id| *id != 0)
            .ok_or_else(|| format!("'{text}' needs id=N with N from 1 to 65535"))?;
        let peer = peer.ok_or_else(|| format!("'{text}' needs peer=HOST:PORT"))?;
        let mut member = Self::of_peer(id, peer)?;
        for (given, slot) in [(client, &mut member.client), (http, &mut member.http)] {
            if let Some(address) = given {
                host_and_port(address)?;
                address.clone_into(slot);
            }
        }
        if let Some(name) = name {
            check_name(name)?;
            name.clone_into(&mut member.name);
        }
        Ok(member)
    }

    fn addresses(&self) -> [&str; 3] {
        [&self.client, &self.peer, &self.http]
    }

    /// The listed addresses that do not match this node's listeners.
    pub fn differences(
        &self,
        client: SocketAddr,
        peer: SocketAddr,
        http: SocketAddr,
    ) -> Vec<String> {
        let listeners = [("client", client), ("peer", peer), ("http", http)];
        listeners
            .into_iter()
            .zip(self.addresses())
            .filter(|((_, listener), advertised)| !reaches(advertised, *listener))
            .map(|((port, listener), advertised)| {
                format!("{port} {advertised} but --{port} {listener}")
            })
            .collect()
    }
}

/// Checks that a name is safe for tables and metric labels.
pub fn check_name(name: &str) -> Result<(), String> {
    let is_fine = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    if (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_fine) {
        return Ok(());
    }
    Err(format!(
        "'{name}' is no name: 1 to {NAME_BYTES_MAX} letters, digits, dashes, dots or underscores"
    ))
}

/// Checks the list for too many members, duplicates and address conflicts.
pub fn problems_between(members: &[MemberSettings]) -> Vec<String> {
    let mut problems = Vec::new();
    if members.len() > MEMBERS_MAX {
        let count = members.len();
        problems.push(format!("{count} members; at most {MEMBERS_MAX}"));
    }
    let (mut ids, mut names) = (BTreeSet::new(), BTreeSet::new());
    for member in members {
        if !ids.insert(member.id) {
            problems.push(format!("id {} is given twice", member.id));
        }
        if !names.insert(&member.name) {
            problems.push(format!("name {} is given twice", member.name));
        }
    }
    // One clash is explained; the others mostly have the same cause.
    let clash = members.iter().enumerate().find_map(|(index, member)| {
        let before = members.iter().take(index);
        before
            .filter_map(|other| conflict(other, member))
            .chain(clash_within(member))
            .next()
    });
    problems.extend(clash);
    problems
}

/// The host of `HOST:PORT`, without brackets.
pub fn host_of(address: &str) -> &str {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    host.trim_matches(['[', ']'])
}

/// Describes an address conflict between two members, if any.
fn conflict(one: &MemberSettings, other: &MemberSettings) -> Option<String> {
    if one.peer == other.peer {
        return Some(format!("address {} is given twice", one.peer));
    }
    let taken = one.addresses();
    let shared = other
        .addresses()
        .into_iter()
        .find(|address| taken.contains(address))?;
    // Different hosts may use the same loopback address for HTTP.
    if shared == one.http && shared == other.http && is_loopback(shared) {
        return None;
    }
    Some(format!(
        "{} and {} both take {shared}: unless --member names them, a node takes the port below its \
         peer port for clients and the one above for HTTP, so keep peer ports of one host 3 apart",
        one.peer, other.peer
    ))
}

fn clash_within(member: &MemberSettings) -> Option<String> {
    let [client, peer, http] = member.addresses();
    let twice = [(client, peer), (client, http), (peer, http)]
        .into_iter()
        .find(|(one, other)| one == other)?;
    Some(format!(
        "id {} has the address {} twice",
        member.id, twice.0
    ))
}

/// Whether a connection to `advertised` would reach the listener, without resolving names.
fn reaches(advertised: &str, listener: SocketAddr) -> bool {
    let Ok((host, port)) = host_and_port(advertised) else {
        return false;
    };
    let host_fits = match ip_of(host) {
        Some(ip) => listener.ip().is_unspecified() || ip == listener.ip(),
        None if host == "localhost" => {
            listener.ip().is_unspecified() || listener.ip().is_loopback()
        }
        // Other host names are assumed not to resolve to loopback.
        None => !listener.ip().is_loopback(),
    };
    host_fits && (listener.port() == 0 || listener.port() == port)
}

fn is_loopback(address: &str) -> bool {
    host_and_port(address).is_ok_and(|(host, _)| {
        host == "localhost" || ip_of(host).is_some_and(|ip| ip.is_loopback())
    })
}

fn ip_of(host: &str) -> Option<IpAddr> {
    let bare = host
        .strip_prefix('[')
        .and_then(|host| host.strip_suffix(']'));
    bare.unwrap_or(host).parse().ok()
}

fn host_and_port(text: &str) -> Result<(&str, u16), String> {
    text.rsplit_once(':')
        .and_then(|(host, port)| Some((host, port.parse::<u16>().ok()?)))
        .filter(|(host, port)| is_host(host) && *port != 0)
        .ok_or_else(|| match text.split_once("://") {
            Some((_, rest)) => {
                let plain = rest.split('/').next().unwrap_or(rest);
                format!("'{text}' is a URL, not HOST:PORT: write {plain}")
            }
            None => format!("'{text}' is not HOST:PORT"),
        })
}

/// Whether `text` can be a host name or IP address. Rejects a truncated IPv6 address.
fn is_host(text: &str) -> bool {
    let is_name = !text.is_empty() && !text.contains([':', '/', '@']);
    is_name || text.starts_with('[') || ip_of(text).is_some()
}

#[cfg(test)]
mod tests;
