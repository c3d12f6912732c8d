//! Finds environment variables that are nearly an option.
//!
//! Unlike a key in the file, not each unknown variable is an error: the environment is shared with other
//! commands and with the platform. So only those that look like a slip are refused.

use super::options::{OPTIONS, OptionSpec};

const PREFIX: &str = "KELP_";

/// A message for each variable of this process that is nearly an option.
pub fn misspelt() -> Vec<String> {
    let messages = std::env::vars_os().filter_map(|(variable, value)| {
        misspelling(&variable.to_string_lossy(), &value.to_string_lossy())
    });
    messages.collect()
}

/// The variables of other commands, without the prefix.
const OF_COMMANDS: [&str; 11] = [
    "CA",
    "CERT",
    "CONSISTENCY",
    "ENDPOINTS",
    "HISTORY_FILE",
    "KEY",
    "LOGIN_FILE",
    "PASSWORD",
    "PASSWORD_FILE",
    "TIMEOUT",
    "USER",
];

/// From this length on, a name with two slips is still recognized.
const TWO_SLIPS_LENGTH_MIN: usize = 8;

/// A message if the variable is not read, but is probably meant for an option.
pub(crate) fn misspelling(variable: &str, value: &str) -> Option<String> {
    let plain = variable.to_ascii_uppercase().replace(['-', '.'], "_");
    let name = plain.strip_prefix(PREFIX)?;
    let options = OPTIONS.iter().map(OptionSpec::variable);
    let known: Vec<_> = options.chain([format!("{PREFIX}CONFIG")]).collect();
    if value.is_empty()
        || known.iter().any(|known| known == variable)
        || OF_COMMANDS.contains(&name)
        || is_service_link(name, value)
    {
        return None;
    }
    let ranked = known.iter().filter_map(|known| {
        let option = known.strip_prefix(PREFIX)?;
        let slips = strsim::osa_distance(&name.replace('_', ""), &option.replace('_', ""));
        let is_slip = slips <= 1 + usize::from(option.len() >= TWO_SLIPS_LENGTH_MIN);
        (is_slip || shares_words(name, option)).then_some((slips, known))
    });
    let (_, meant) = ranked.min()?;
    Some(format!(
        "{variable} is not an option, did you mean {meant}?"
    ))
}

/// Kubernetes sets these in each pod for a service whose name is or begins with `kelp`.
fn is_service_link(name: &str, value: &str) -> bool {
    let words: Vec<&str> = name.split('_').collect();
    let is_address = words.last() == Some(&"PORT") && value.contains("://");
    is_address
        || words.windows(2).any(|pair| match *pair {
            ["SERVICE", "HOST" | "PORT"] => true,
            ["PORT", number] => number.parse::<u16>().is_ok(),
            _ => false,
        })
}

/// Whether the name has the option's words and more (`AUTH_ENABLED`, `DATA_DIR`), spells it out
/// (`DIRECTORY`), or is only its first word (`ELECTION`).
fn shares_words(name: &str, option: &str) -> bool {
    let has = |word: &str| name.split('_').any(|own| own == word);
    option.split('_').all(has) || name.starts_with(option) || option.split('_').next() == Some(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_variable_that_is_nearly_an_option_is_reported_with_that_option() {
        for (variable, meant) in [
            ("KELP_AUHT", "KELP_AUTH"),
            ("KELP_AUTH_ENABLED", "KELP_AUTH"),
            ("KELP_AUTHENTICATION", "KELP_AUTH"),
            ("kelp_auth", "KELP_AUTH"),
            ("KELP_DATA_DIR", "KELP_DIR"),
            ("KELP_CLIENT_PORT", "KELP_CLIENT"),
            ("KELP_MAXCLIENTS", "KELP_MAX_CLIENTS"),
            ("KELP_MAX-CLIENTS", "KELP_MAX_CLIENTS"),
            ("KELP_MIN_ELECTION", "KELP_ELECTION_MIN"),
            ("KELP_HARTBEET", "KELP_HEARTBEAT"),
            ("KELP_CONFIG_FILE", "KELP_CONFIG"),
        ] {
            let message = misspelling(variable, "1").unwrap_or_default();
            assert!(message.starts_with(variable), "{variable}");
            assert!(message.ends_with(&format!(" {meant}?")), "{message}");
        }
        assert_eq!(misspelling("KELP_AUHT", ""), None);
    }

    #[test]
    fn options_and_the_variables_of_others_are_not_reported() {
        let others = "KELP_CONFIG KELP_CERT KELP_LOGIN_FILE KELP_DEV KELP_REQUEST KELP_MUTANT \
                      KELP_UPDATE_GOLDEN KELP_KILL_TEST_DIRECTORY KELP_REDIS_ROUNDS KELP_ PATH \
                      KELP_SERVICE_HOST KELP_SERVICE_PORT_HTTP KELP_PEER_SERVICE_PORT \
                      KELP_RESP_PORT_6379_TCP KELP_HTTP_PORT_4802_TCP_ADDR";
        let others = others.split_whitespace().map(str::to_owned);
        for variable in OPTIONS.iter().map(OptionSpec::variable).chain(others) {
            assert_eq!(misspelling(&variable, "1"), None);
        }
        assert_eq!(misspelling("KELP_CLIENT_PORT", "tcp://10.0.0.1:4800"), None);
    }
}
