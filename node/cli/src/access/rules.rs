//! Translates roles, prefixes and keys into rules of the ACL language.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;

use bytes::Bytes;
use clap::{Args, ValueEnum};
use kelp_command::Failure;
use kelp_redis::acl::{KeyAccess, KeyPattern, KeyRule, Rights, channel_rule};

pub(super) const ALL_DATABASES: &str = "alldbs";

/// A fixed set of rules. They are applied in this order, so that no role takes a right of another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
enum Role {
    /// Read, scan and watch keys, and subscribe to channels
    Read,
    /// Read and write keys, publish, and run scripts
    Write,
    /// See status, metrics and slow requests
    Metrics,
    /// See status, and change the members and the leader; with read on all keys, take backups
    Operate,
    /// Take backups, and nothing else
    Backup,
    /// Everything, including users and the audit records
    Admin,
}

impl Role {
    fn rules(self) -> &'static str {
        match self {
            Self::Read => "+@read +@transaction +@pubsub -publish -spublish",
            Self::Write => "+@all -@metrics",
            Self::Metrics => "+@metrics",
            Self::Operate => "+@operate",
            Self::Backup => "%R~* +kelp.backup",
            Self::Admin => "~* +@all +@admin +@operate",
        }
    }
}

/// The flags that give a user rights and certificates.
#[derive(Debug, Default, Args)]
pub(super) struct RightsArgs {
    /// The user's roles, separated by commas
    #[arg(long = "role", value_enum, value_name = "ROLE", value_delimiter = ',')]
    roles: Vec<Role>,
    /// Limit the role read or write to the keys and channels with this prefix; may be repeated
    #[arg(long = "prefix", value_name = "TEXT")]
    prefixes: Vec<OsString>,
    /// Limit the role read or write to this key; may be repeated
    #[arg(long = "single-key", value_name = "KEY")]
    keys: Vec<OsString>,
    /// Give the user the channels that match this glob pattern, in place of those of its role or
    /// prefix; may be repeated
    #[arg(long = "channel", value_name = "PATTERN")]
    channels: Vec<String>,
    /// Limit the user to these databases, separated by commas
    #[arg(long = "database", value_name = "N", value_delimiter = ',')]
    databases: Vec<u8>,
    /// Let this certificate log in as the user: the name from `kelp certs issue --client`, or a
    /// whole DNS name, URI or email address in it; may be repeated
    #[arg(long = "certificate", value_name = "NAME")]
    certificates: Vec<String>,
    /// Rules of the ACL language, such as '-flushall %R~*:log (+get ~app:*)'; applied after the roles
    #[arg(long = "rules", value_name = "RULES", allow_hyphen_values = true)]
    raw: Vec<String>,
}

impl RightsArgs {
    /// The rules that end the limits which an existing user would keep beside new roles. `+@all`
    /// ends those on the commands that need no right.
    pub(super) fn resets(&self) -> Vec<String> {
        let resets = [ALL_DATABASES, "+@all"].into_iter();
        let resets = resets.filter(|_| !self.roles.is_empty());
        resets.map(str::to_owned).collect()
    }

    /// The rules for these flags. Roles replace all former rights on commands, keys and channels,
    /// and all selectors.
    pub(super) fn rules(&self) -> Result<Vec<String>, Failure> {
        let mut ordered = self.roles.clone();
        ordered.sort_unstable();
        let mut rules = Vec::new();
        if !ordered.is_empty() {
            rules.extend(["clearselectors", "resetkeys", "-@all"].map(str::to_owned));
        }
        rules.extend(self.key_rules()?);
        let of_roles = ordered.iter().flat_map(|role| role.rules().split(' '));
        rules.extend(of_roles.map(str::to_owned));
        rules.extend(self.scope_rules()?);
        rules.extend(self.certificates.iter().map(|name| format!("cert={name}")));
        for rule in self.raw.iter().flat_map(|text| text.split_whitespace()) {
            let is_number = |text: &str| text.parse::<u32>().is_ok() && text.len() <= 10;
            let holds_hash = rule.strip_prefix('!').is_some_and(|rest| !is_number(rest));
            if holds_hash || rule.starts_with(['>', '<', '#']) {
                return Err(Failure::usage(
                    "--rules takes no password or hash, because other users of a host can read \
                     command lines; use --new-password-file",
                ));
            }
            rules.push(rule.to_owned());
        }
        Ok(rules)
    }

    fn scope_rules(&self) -> Result<Vec<String>, Failure> {
        let has_all = |role: &Role| matches!(role, Role::Backup | Role::Admin);
        if !self.databases.is_empty() && self.roles.iter().any(has_all) {
            let text = "the roles backup and admin need all databases: leave out --database";
            return Err(Failure::usage(text));
        }
        let mut rules = self.channel_rules();
        if !self.databases.is_empty() {
            let numbers: Vec<_> = self.databases.iter().map(u8::to_string).collect();
            rules.push(format!("db={}", numbers.join(",")));
        }
        Ok(rules)
    }

    /// A user with all keys gets all channels, and one with a prefix those of its prefix.
    fn channel_rules(&self) -> Vec<String> {
        let uses_channels = |role: &Role| matches!(role, Role::Read | Role::Write | Role::Admin);
        let has_all_keys = self.prefixes.is_empty() && self.keys.is_empty();
        let granted: Vec<_> = if !self.channels.is_empty() {
            let patterns = self.channels.iter();
            patterns.map(|pattern| format!("&{pattern}")).collect()
        } else if self.roles.is_empty() {
            return Vec::new();
        } else if has_all_keys && self.roles.iter().any(uses_channels) {
            return vec!["allchannels".to_owned()];
        } else {
            let prefixes = self.prefixes.iter().filter_map(|prefix| prefix.to_str());
            prefixes.filter_map(channels_with_prefix).collect()
        };
        [vec!["resetchannels".to_owned()], granted].concat()
    }

    fn key_rules(&self) -> Result<Vec<String>, Failure> {
        let has = |role| self.roles.contains(&role);
        let prefixes = self
            .prefixes
            .iter()
            .map(|text| (text.as_bytes(), KeyPattern::Prefix));
        let keys = self
            .keys
            .iter()
            .map(|text| (text.as_bytes(), KeyPattern::Single));
        let mut limits: Vec<_> = prefixes.chain(keys).collect();
        let has_keys = (has(Role::Read) || has(Role::Write)) && !has(Role::Admin);
        match (has_keys, limits.is_empty()) {
            (_, false) if has(Role::Backup) => {
                return Err(Failure::usage(
                    "the role backup reads all keys: leave out --prefix and --single-key",
                ));
            }
            (false, true) => return Ok(Vec::new()),
            (false, false) => {
                return Err(Failure::usage(
                    "--prefix and --single-key need --role read or --role write, without admin",
                ));
            }
            // An unset shell variable must not grant all keys.
            (true, false) if limits.iter().any(|(key, _)| key.is_empty()) => {
                return Err(Failure::usage(
                    "--prefix or --single-key is empty; leave it out to allow all keys",
                ));
            }
            (true, false) => {}
            (true, true) => limits.push((&[], KeyPattern::Prefix)),
        }
        let access = if has(Role::Write) {
            KeyAccess::ReadWrite
        } else {
            KeyAccess::Read
        };
        let rules = limits.into_iter().map(|(key, pattern)| KeyRule {
            access,
            key: Bytes::copy_from_slice(key),
            pattern,
        });
        Ok(rules.map(|rule| rule.to_string()).collect())
    }
}

/// The rule for the channels with this prefix; `None` if no rule can spell it, as with a space.
fn channels_with_prefix(prefix: &str) -> Option<String> {
    let rule = channel_rule(prefix) + "*";
    let is_valid = Rights::none("").apply(rule.as_bytes()).is_ok();
    is_valid.then_some(rule)
}

#[cfg(test)]
mod tests;
