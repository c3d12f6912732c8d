//! Compares the hosts in `Host` and `Origin` headers.

use std::net::{IpAddr, Ipv6Addr};

/// The host of `HOST` or `HOST:PORT`, without the brackets of an IPv6 address. `None` if the text
/// is neither, so a host is safe in a URL and in a message.
pub fn host_of(authority: &str) -> Option<&str> {
    let (host, rest) = if let Some(bracketed) = authority.strip_prefix('[') {
        let parts = bracketed.split_once(']');
        parts.filter(|(host, _)| host.parse::<Ipv6Addr>().is_ok())?
    } else {
        let is_of_name = |letter: char| letter.is_ascii_alphanumeric() || "-_.".contains(letter);
        let end = authority.find(|letter| !is_of_name(letter));
        authority.split_at(end.unwrap_or(authority.len()))
    };
    let is_port = |port: &str| !port.starts_with('+') && port.parse::<u16>().is_ok();
    let has_end = rest.is_empty() || rest.strip_prefix(':').is_some_and(is_port);
    (has_end && !host.is_empty()).then_some(host)
}

/// Whether a host is this machine, whatever DNS says.
pub fn is_loopback(host: &str) -> bool {
    let address = host.parse::<IpAddr>();
    is_same(host, "localhost") || address.is_ok_and(|address| address.to_canonical().is_loopback())
}

/// Whether the host of `authority` is loopback or among `names`. Ports are not compared: tunnels
/// and containers change them, and a page gains nothing by them.
pub fn is_known(authority: &str, names: &[String]) -> bool {
    let mut names = names.iter().filter_map(|name| host_of(name));
    let is_known = |host| is_loopback(host) || names.any(|name| is_same(host, name));
    host_of(authority).is_some_and(is_known)
}

/// Whether a page of `origin` was loaded from `authority`. Without TLS the page may still have
/// `https`, from a proxy.
pub fn is_origin_of(origin: &str, authority: &str, is_tls: bool) -> bool {
    let plain = || origin.strip_prefix("http://").filter(|_| !is_tls);
    let rest = origin.strip_prefix("https://").or_else(plain);
    rest.is_some_and(|rest| rest.eq_ignore_ascii_case(authority))
}

fn is_same(host: &str, other: &str) -> bool {
    if let (Ok(host), Ok(other)) = (host.parse::<IpAddr>(), other.parse::<IpAddr>()) {
        return host == other;
    }
    let [host, other] = [host, other].map(|name| name.strip_suffix('.').unwrap_or(name));
    host.eq_ignore_ascii_case(other)
}
