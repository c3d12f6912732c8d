//! Understands the levels of Redis in a log filter, and finds misspelt ones.
//!
//! For the subscriber, a word that is no level is a target. Alone, it would turn all other lines off.

use tracing_subscriber::filter::LevelFilter;

use super::FILTER_DEFAULT;

/// The levels of redis.conf that have another name here.
const OF_REDIS: [(&str, &str); 4] = [
    ("verbose", "debug"),
    ("notice", "info"),
    ("warning", "warn"),
    ("nothing", "off"),
];

/// The starts of the targets that a node logs under.
const TARGETS: [&str; 8] = [
    "kelp", "openraft", "rustls", "tokio", "hyper", "axum", "ureq", "mio",
];

/// `filter` with the subscriber's levels. The default level replaces the misspelt ones.
pub(super) fn translated(filter: &str) -> String {
    let directives = filter.split(',').map(str::trim);
    let (misspelt, known): (Vec<_>, Vec<_>) = directives.partition(|word| is_misspelt(word));
    // Of two levels for the same target, the later one counts.
    let default = misspelt.first().map(|_| FILTER_DEFAULT.to_owned());
    let known = known.into_iter().map(|directive| {
        let (target, level) = directive.split_at(directive.rfind('=').map_or(0, |at| at + 1));
        format!("{target}{}", own_level(level))
    });
    let all: Vec<String> = default.into_iter().chain(known).collect();
    all.join(",")
}

/// A warning for each word of `filter` that is neither a level nor a target.
pub(crate) fn misspelt(filter: &str) -> impl Iterator<Item = String> {
    let words = filter.split(',').map(str::trim);
    words.filter(|word| is_misspelt(word)).map(|word| {
        format!(
            "log: '{word}' is no level, so the default '{FILTER_DEFAULT}' applies; \
             use error, warn, info, debug, trace or off"
        )
    })
}

fn own_level(word: &str) -> &str {
    let mut levels = OF_REDIS.into_iter();
    let found = levels.find(|(theirs, _)| theirs.eq_ignore_ascii_case(word));
    found.map_or(word, |(_, own)| own)
}

fn is_misspelt(directive: &str) -> bool {
    !directive.is_empty()
        && !directive.contains(['=', '['])
        && own_level(directive).parse::<LevelFilter>().is_err()
        && !TARGETS.iter().any(|start| directive.starts_with(start))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_word_turns_the_log_off_in_silence() {
        for (filter, level, warnings) in [
            ("warning", LevelFilter::WARN, 0),
            ("NOTICE", LevelFilter::INFO, 0),
            ("error, kelp_raft=verbose", LevelFilter::DEBUG, 0),
            ("nothing", LevelFilter::OFF, 0),
            ("kelp_server::peer", LevelFilter::TRACE, 0),
            ("eror", LevelFilter::INFO, 1),
            ("quiet,kelp_raft=warn", LevelFilter::INFO, 1),
        ] {
            let parsed = super::super::parse_filter(filter).unwrap();
            assert_eq!(parsed.max_level_hint(), Some(level), "{filter}");
            assert_eq!(misspelt(filter).count(), warnings, "{filter}");
        }
    }
}
