//! What a user asks for, and the part of its rights that other nodes need to answer.

use bytes::Bytes;
use kelp_command::json_bytes::JsonBytes;
use kelp_redis::acl::{Action, KeyAccess, KeyPattern, KeyRule, Rights, StoredSelector};
use kelp_redis::shard::Served;
use kelp_state::UsageScope;
use kelp_wire::KEY_BYTES_MAX;
use serde::{Deserialize, Serialize};

/// The keys about which `kelp usage` reports.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct UsageQuery {
    /// Their start.
    pub prefix: JsonBytes,
    /// Their database; by default all.
    pub db: Option<u8>,
    /// The rows of each list.
    pub limit: u8,
}

impl Default for UsageQuery {
    fn default() -> Self {
        Self {
            prefix: JsonBytes::of(b""),
            db: None,
            limit: 10,
        }
    }
}

impl UsageQuery {
    /// The highest limit. Further down, the samples show mostly chance.
    pub const LIMIT_MAX: u8 = 100;

    /// Says why it cannot be answered.
    pub fn check(&self) -> Result<(), String> {
        if !(1..=Self::LIMIT_MAX).contains(&self.limit) {
            return Err(format!("the limit is from 1 to {}", Self::LIMIT_MAX));
        }
        match self.prefix.clone().decode() {
            Ok(prefix) if prefix.len() <= KEY_BYTES_MAX => Ok(()),
            Ok(_) => Err("the prefix is longer than any key".to_owned()),
            Err(_) => Err("the prefix is not base64".to_owned()),
        }
    }
}

/// The keys that a user has asked for and could list. The rules travel with the question, because
/// the node that answers may lag behind a change of the user.
#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Selection {
    prefix: JsonBytes,
    grants: Vec<Grant>,
}

/// One selector of the user.
#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Grant {
    databases: Vec<u8>,
    /// The number of each rule's [`KeyPattern`], and its key, prefix or glob.
    keys: Vec<(u8, JsonBytes)>,
}

impl Selection {
    pub(super) fn of(rights: &Rights, query: &UsageQuery) -> Self {
        let is_wanted = |database: &u8| {
            query.db.is_none_or(|wanted| wanted == *database)
                && rights.check_named_database(*database).is_ok()
        };
        let wanted: Vec<_> = (0..=u8::MAX).filter(is_wanted).collect();
        let listing = rights.selectors().filter(|own| own.allow(Action::Scan));
        let grants = listing.map(|selector| {
            let rules = selector.key_rules().iter();
            let reading = rules.filter(|rule| rule.access.includes(KeyAccess::Read));
            let keys = reading.map(|rule| (rule.pattern as u8, JsonBytes::of(&rule.key)));
            let databases = wanted.iter().copied();
            Grant {
                databases: databases
                    .filter(|at| selector.allow_database(*at))
                    .collect(),
                keys: keys.collect(),
            }
        });
        let grants = grants.filter(|own| !own.databases.is_empty() && !own.keys.is_empty());
        Self {
            prefix: query.prefix.clone(),
            grants: grants.collect(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.grants.is_empty()
    }

    /// `None` if it has a rule that this release does not know.
    pub(super) fn scope(&self, served: Option<Served>) -> Option<UsageScope> {
        let mut grants = Vec::new();
        for grant in &self.grants {
            let mut selector = StoredSelector::default();
            for (pattern, key) in &grant.keys {
                selector.keys.push(KeyRule {
                    access: KeyAccess::Read,
                    key: decode(key)?,
                    pattern: KeyPattern::from_number(*pattern)?,
                });
            }
            let rights = Rights::from_stored("", selector, Vec::new()).ok()?;
            grants.push((grant.databases.clone(), rights.readable_keys(0)));
        }
        Some(UsageScope {
            prefix: decode(&self.prefix)?,
            grants,
            served,
        })
    }
}

pub(super) fn decode(bytes: &JsonBytes) -> Option<Bytes> {
    bytes.clone().decode().ok().map(Bytes::from)
}
