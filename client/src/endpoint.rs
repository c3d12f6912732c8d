//! Parses endpoints: `host:port` and its unambiguous variants.

use std::net::Ipv6Addr;

/// The default client port. It is only suggested in error messages, never assumed.
const PORT_DEFAULT: u16 = 4_800;

/// Extracts "host:port", allowing a `kelp://` prefix and a trailing slash.
///
/// # Errors
/// A message that suggests the correct form where possible.
pub(crate) fn parse(text: &str) -> Result<String, String> {
    let wrong = || format!("endpoint {text:?} is not host:port");
    let trimmed = text.trim();
    let (scheme, rest) = match trimmed.split_once("://") {
        Some((scheme, rest)) => (Some(scheme.to_lowercase()), rest),
        None => (None, trimmed),
    };
    let is_ours = scheme.is_none() || scheme.as_deref() == Some("kelp");
    let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
    if authority.contains('@') {
        // The text may hold a password.
        return Err("an endpoint is host:port, without a user".to_owned());
    }
    let is_plain = |letter: char| !letter.is_whitespace() && !matches!(letter, ',' | '?' | '#');
    let form = Form::of(authority);
    if let Form::HostPort = form
        && is_ours
        && path.is_empty()
        && authority.chars().all(is_plain)
    {
        return Ok(authority.to_owned());
    }
    // A Redis URL has the Redis port, but this client needs the native port.
    let schemes = ["redis", "rediss", "valkey", "valkeys"];
    let foreign = scheme.is_some_and(|scheme| schemes.contains(&scheme.as_str()));
    let host = authority
        .rsplit_once(':')
        .map_or(authority, |(host, _)| host);
    match form {
        Form::HostPort if foreign && host.chars().all(is_plain) => {
            Err(format!("{}: write {host}:{PORT_DEFAULT}", wrong()))
        }
        Form::HostPort if authority.chars().all(is_plain) => {
            Err(format!("{}: write {authority}", wrong()))
        }
        Form::Address(address) => Err(format!("{}: write [{address}]:{PORT_DEFAULT}", wrong())),
        Form::Host if trimmed != authority && !authority.is_empty() => {
            Err(format!("{}: write {authority}:{PORT_DEFAULT}", wrong()))
        }
        Form::Host | Form::HostPort | Form::Other => Err(wrong()),
    }
}

/// The form of an endpoint's authority part.
enum Form {
    HostPort,
    Host,
    /// An IPv6 address, whose last group could be mistaken for a port.
    Address(Ipv6Addr),
    Other,
}

impl Form {
    fn of(authority: &str) -> Self {
        let bare = authority.strip_prefix('[');
        let bare = bare.and_then(|text| text.strip_suffix(']'));
        let Some((host, port)) = authority.rsplit_once(':').filter(|_| bare.is_none()) else {
            return match bare.map(str::parse) {
                Some(Ok(address)) => Self::Address(address),
                Some(Err(_)) => Self::Other,
                None => Self::Host,
            };
        };
        let is_port = port.parse::<u16>().is_ok_and(|port| port > 0);
        // IPv6 without brackets is accepted if the part before the port is a valid address.
        if host.contains(':') && !host.starts_with('[') && host.parse::<Ipv6Addr>().is_err() {
            return authority.parse().map_or(Self::Other, Self::Address);
        }
        if is_port && !host.is_empty() {
            Self::HostPort
        } else {
            Self::Other
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_can_only_mean_host_and_port_is_understood() {
        for (text, expected) in [
            ("node1:4800", "node1:4800"),
            (" node1:4800 ", "node1:4800"),
            ("node1:4800/", "node1:4800"),
            ("kelp://node1:4800", "node1:4800"),
            ("KELP://node1:4800/", "node1:4800"),
            ("[fd00::1]:4800", "[fd00::1]:4800"),
            ("[fe80::1%eth0]:4800", "[fe80::1%eth0]:4800"),
            ("::1:4800", "::1:4800"),
        ] {
            assert_eq!(parse(text).as_deref(), Ok(expected), "{text}");
        }
    }

    #[test]
    fn everything_else_is_refused_with_the_right_form() {
        for (text, form) in [
            ("http://node1:4800", "node1:4800"),
            ("https://node1", "node1:4800"),
            ("https://node1:4810/", "node1:4810"),
            ("tcp://node1:4810", "node1:4810"),
            ("redis://node1:6379/0", "node1:4800"),
            ("kelp://node1", "node1:4800"),
            ("node1/", "node1:4800"),
            ("node1:4800/path", "node1:4800"),
            ("fd00::1", "[fd00::1]:4800"),
            ("[fd00::1]", "[fd00::1]:4800"),
        ] {
            let problem = format!("endpoint {text:?} is not host:port: write {form}");
            assert_eq!(parse(text), Err(problem));
        }
        for text in [
            "", "a", ":2", "a:0", "a:65536", "a b:1", "a:1,b:2", "[x]", "http://",
        ] {
            let problem = format!("endpoint {text:?} is not host:port");
            assert_eq!(parse(text), Err(problem));
        }
        let with_secret = parse("redis://user:secret@node1:6379").unwrap_err();
        assert!(!with_secret.contains("secret"), "{with_secret}");
    }
}
