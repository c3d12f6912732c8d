//! Chooses the proxy for one server, from the variables that curl and the SDKs read.
//!
//! The choice of `ureq` ignores the scheme, and its `NO_PROXY` knows neither subdomains nor networks.

use std::net::IpAddr;

use ureq::{Proxy, ProxyProtocol};

use super::agent::{Server, address, is_loopback};
use super::config::Variables;

/// `None` if the server is reached directly.
pub(super) fn choose(server: Server<'_>, variables: Variables<'_>) -> Option<Proxy> {
    let either_case = |name: &str| variables(name).or_else(|| variables(&name.to_lowercase()));
    let host = server.host.trim_end_matches('.').to_ascii_lowercase();
    let exceptions = either_case("NO_PROXY").unwrap_or_default();
    let mut exceptions = exceptions.split(|letter: char| letter == ',' || letter.is_whitespace());
    // With virtual hosts, the bucket comes before `localhost`.
    if is_loopback(&host)
        || host.ends_with(".localhost")
        || exceptions.any(|entry| covers(entry, &host, server.port))
    {
        return None;
    }
    let own = if server.is_https {
        "HTTPS_PROXY"
    } else {
        "HTTP_PROXY"
    };
    [own, "ALL_PROXY"].into_iter().find_map(|variable| {
        // `ureq` is built without SOCKS, and would panic.
        let proxy = Proxy::new(&either_case(variable)?)
            .ok()
            .filter(|proxy| matches!(proxy.protocol(), ProxyProtocol::Http | ProxyProtocol::Https));
        if proxy.is_none() {
            // The text is not quoted: a URL may hold a password.
            tracing::warn!(variable, "a proxy without an http or https URL is ignored");
        }
        proxy
    })
}

/// Whether an entry of `NO_PROXY` names this server. No name is resolved for that.
fn covers(entry: &str, host: &str, port: u16) -> bool {
    if let Some((network, length)) = entry.split_once('/') {
        return is_in_network(host, network, length).unwrap_or(false);
    }
    let pattern = match entry.rsplit_once(':') {
        // The last group of an IPv6 address without brackets is no port.
        Some((pattern, own)) if !pattern.contains(':') || pattern.ends_with(']') => {
            if own.parse() != Ok(port) {
                return false;
            }
            pattern.to_ascii_lowercase()
        }
        _ => entry.to_ascii_lowercase(),
    };
    if let Some(start) = pattern.strip_suffix('*') {
        return host.starts_with(start);
    }
    if let Some(own) = address(host) {
        return any_address(&pattern) == Some(own);
    }
    let domain = pattern.trim_start_matches('*').trim_matches('.');
    let subdomains = host.strip_suffix(domain);
    subdomains.is_some_and(|names| names.is_empty() || names.ends_with('.'))
}

/// `None` if the host is a name, or the network is invalid or of the other IP version.
fn is_in_network(host: &str, network: &str, length: &str) -> Option<bool> {
    let common_bits = match (address(host)?, any_address(network)?) {
        (IpAddr::V4(own), IpAddr::V4(other)) => (own.to_bits() ^ other.to_bits()).leading_zeros(),
        (IpAddr::V6(own), IpAddr::V6(other)) => (own.to_bits() ^ other.to_bits()).leading_zeros(),
        _ => return None,
    };
    Some(common_bits >= length.parse().ok()?)
}

/// An address with or without brackets.
fn any_address(text: &str) -> Option<IpAddr> {
    address(text).or_else(|| text.parse().ok())
}

/// These tests only choose. They make no client and send nothing.
#[cfg(test)]
mod tests {
    use ureq::http::Uri;

    use super::*;

    /// The host of the proxy, or "direct".
    fn route(url: &str, given: &[(&str, &str)]) -> String {
        let variables = |name: &str| {
            let found = given.iter().find(|(own, _)| *own == name);
            found.map(|(_, value)| (*value).to_owned())
        };
        let proxy = choose(Server::of(&url.parse::<Uri>().unwrap()), &variables);
        proxy.as_ref().map_or("direct", Proxy::host).to_owned()
    }

    #[test]
    fn each_scheme_has_its_own_proxy() {
        let (http, https) = (("HTTP_PROXY", "plain:1"), ("HTTPS_PROXY", "http://tls:1"));
        let all = ("ALL_PROXY", "https://user:word@all");
        for (given, expected) in [
            (&[][..], ["direct", "direct"]),
            (&[https], ["direct", "tls"]),
            (&[http], ["plain", "direct"]),
            (&[http, https, all], ["plain", "tls"]),
            (&[https, all], ["all", "tls"]),
            (&[("https_proxy", "lower")], ["direct", "lower"]),
            (&[("https_proxy", "lower"), https], ["direct", "tls"]),
            (&[("ALL_PROXY", "socks5://a"), https], ["direct", "tls"]),
            (&[("HTTP_PROXY", "a b"), all], ["all", "all"]),
        ] {
            let found = ["http://s3.example", "https://s3.example"].map(|url| route(url, given));
            assert_eq!(found, expected, "{given:?}");
        }
    }

    #[test]
    fn loopback_needs_no_exception() {
        for host in ["localhost", "b.localhost", "127.8.9.10:1", "[::1]"] {
            let found = route(&format!("http://{host}"), &[("ALL_PROXY", "all")]);
            assert_eq!(found, "direct", "{host}");
        }
    }

    #[test]
    fn exceptions_cover_subdomains_and_networks() {
        for (exceptions, host, is_direct) in [
            ("corp.example", "corp.example", true),
            ("corp.example", "b.s3.corp.example", true),
            ("corp.example", "mycorp.example", false),
            ("corp.example", "corp.example.other", false),
            ("s3.corp.example", "corp.example", false),
            (".corp.example", "s3.corp.example", true),
            (".corp.example", "corp.example", true),
            ("*.corp.example", "s3.corp.example", true),
            ("Corp.Example.", "S3.corp.example", true),
            ("corp.example", "s3.corp.example.", true),
            ("a, b corp.example,", "corp.example", true),
            (",, . *. : /", "corp.example", false),
            ("*", "corp.example", true),
            ("*", "10.1.2.3", true),
            ("corp.example:9000", "s3.corp.example:9000", true),
            ("corp.example:9000", "corp.example", false),
            ("corp.example:443", "corp.example", true),
            ("10.1.2.3", "10.1.2.3:9000", true),
            ("10.1.2.3:9000", "10.1.2.3:9000", true),
            ("2.3", "10.1.2.3", false),
            ("10.1.*", "10.1.2.3", true),
            ("10.0.0.0/8", "10.1.2.3", true),
            ("172.16.0.0/12", "172.31.255.255", true),
            ("172.16.0.0/12", "172.32.0.0", false),
            ("10.1.2.3/32", "10.1.2.3", true),
            ("10.1.2.3/33", "10.1.2.3", false),
            ("0.0.0.0/0", "10.1.2.3", true),
            ("0.0.0.0/0", "corp.example", false),
            ("0.0.0.0/0", "[fd12::1]", false),
            ("fd00::/8", "[fd12::1]", true),
            ("fd00::/16", "[fd12::1]", false),
            ("fd12:0::1", "[fd12::1]:9000", true),
            ("[fd12::1]", "[fd12::1]", true),
            ("[fd12::1]:9000", "[fd12::1]:9000", true),
            ("[fd12::1]:9000", "[fd12::1]", false),
        ] {
            for variable in ["NO_PROXY", "no_proxy"] {
                let given = [("HTTPS_PROXY", "tls"), (variable, exceptions)];
                let found = route(&format!("https://{host}"), &given);
                assert_eq!(found == "direct", is_direct, "{host} in {exceptions}");
            }
        }
    }
}
