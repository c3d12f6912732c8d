//! `kelp expire`: sets a key's TTL.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::time::Duration;

use clap::Args;
use kelp_admin::config::quantity::{QuantityError, parse_duration};
use kelp_client::Expiry;
use kelp_command::{Exit, Failure};

use super::DataArgs;
use super::get::absent;
use crate::base::Context;
use crate::base::connection::Target;

#[derive(Debug, Args)]
#[command(after_help = "\
Expiry uses cluster time, not the clock of this host or of any single node.
Exit code 1: no such key. `kelp ttl` shows the remaining time; `kelp persist` removes the TTL.

Examples:
  kelp expire session:7 30m
  kelp expire lock 1500ms")]
pub(crate) struct ExpireArgs {
    /// The key
    #[arg(allow_negative_numbers = true)]
    key: OsString,
    /// The TTL from now, such as 1500ms, 5s, 30m, 12h or 30d
    #[arg(value_parser = parse_ttl, allow_hyphen_values = true)]
    duration: Duration,
    #[command(flatten)]
    client: DataArgs,
}

/// The option of commands that write a key.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct TtlArgs {
    /// Expire the key after this time, such as 1500ms, 5s, 30m, 12h or 30d
    #[arg(long, value_name = "DURATION", value_parser = parse_ttl, allow_hyphen_values = true)]
    ttl: Option<Duration>,
}

impl TtlArgs {
    pub(crate) fn expiry(self) -> Expiry {
        self.ttl.map_or(Expiry::Never, Expiry::After)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum TtlError {
    #[error("a time to live is at least 1ms, and never negative")]
    TooShort,
    #[error(transparent)]
    Quantity(#[from] QuantityError),
}

pub(crate) fn parse_ttl(text: &str) -> Result<Duration, TtlError> {
    if text.starts_with('-') {
        return Err(TtlError::TooShort);
    }
    let ttl = parse_duration(text)?;
    if ttl < Duration::from_millis(1) {
        return Err(TtlError::TooShort);
    }
    Ok(ttl)
}

pub(crate) fn run(args: ExpireArgs, context: Context<'_>) -> Result<Exit, Failure> {
    let target = args.client.resolve(context)?;
    set(&target, args.key, Expiry::After(args.duration))
}

/// Sets or clears the expiry of a key.
pub(crate) fn set(target: &Target, key: OsString, expiry: Expiry) -> Result<Exit, Failure> {
    let (key, options) = (key.into_vec(), target.write_options(expiry));
    let existed = target.call(async |client| client.expire_with(&key, &options).await)?;
    if existed {
        Ok(Exit::Done)
    } else {
        Err(absent(&key))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_to_live_is_a_positive_duration() {
        assert_eq!(parse_ttl("5s"), Ok(Duration::from_secs(5)));
        assert_eq!(parse_ttl("30d"), Ok(Duration::from_hours(720)));
        for short in ["-5s", "0s", "999us"] {
            assert_eq!(parse_ttl(short), Err(TtlError::TooShort), "{short}");
        }
        assert!(matches!(parse_ttl("5"), Err(TtlError::Quantity(_))));
    }
}
