//! The filters of CLIENT LIST and CLIENT KILL. A client must pass all of them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use kelp_redis::arguments::{at_least, database, integer, is, keyword, next, shown};
use kelp_seams::Monotonic;

use super::{Client, Clients, Details};
use crate::ports::failure::{Failure, Result};

/// The flags of Valkey that Kelp shows, and those of roles that none of its clients has.
const FLAGS: &[u8] = b"OPxbteTNSMIiE";
const CAPABILITIES: &[u8] = b"r";

#[derive(Default)]
pub(crate) struct Filter<'a> {
    /// By keyword without `NOT-`, and by the result that a client must have. A repeated keyword
    /// replaces its test, which bounds the work for each client. Only ids add up.
    tests: BTreeMap<(Vec<u8>, bool), Test<'a>>,
    skips_sender: bool,
}

enum Test<'a> {
    Ids(BTreeSet<u64>),
    Type(fn(&Details) -> bool),
    Address(&'a Bytes),
    Listener(&'a Bytes),
    Ip(&'a Bytes),
    User(&'a Bytes),
    /// A text that a client may not have set.
    Label(fn(&Details) -> &str, &'a Bytes),
    Database(u8),
    Flags(BTreeSet<u8>),
    Capabilities(BTreeSet<u8>),
    /// At least so many seconds.
    Age(u64),
    Idle(u64),
}

impl<'a> Filter<'a> {
    pub(super) fn of_list(options: &'a [Bytes]) -> Result<Self> {
        Self::default().with(options, |id| at_least(id, 0, "ERR Invalid client ID"))
    }

    pub(crate) fn of_kill(options: &'a [Bytes]) -> Result<Self> {
        let mut filter = Self::default();
        if let [address] = options {
            filter
                .tests
                .insert((b"addr".to_vec(), true), Test::Address(address));
            return Ok(filter);
        }
        filter.skips_sender = true;
        filter.with(options, |id| {
            at_least(id, 1, "ERR client-id should be greater than 0")
        })
    }

    /// The names after USER and NOT-USER.
    pub(crate) fn users(&self) -> impl Iterator<Item = &Bytes> {
        self.tests.values().filter_map(|test| match test {
            Test::User(name) => Some(*name),
            _ => None,
        })
    }

    pub(super) fn select(
        &self,
        clients: &Clients,
        sender: u64,
        now: Monotonic,
    ) -> Vec<Arc<Client>> {
        clients.select(|client, details| {
            let mut tests = self.tests.iter();
            !(self.skips_sender && client.id == sender)
                && tests.all(|((_, wanted), test)| test.holds(client, details, now) == *wanted)
        })
    }

    fn with(
        mut self,
        options: &'a [Bytes],
        id: fn(&[u8]) -> kelp_redis::Result<u64>,
    ) -> Result<Self> {
        let mut rest = options.iter().peekable();
        while let Some(word) = rest.next() {
            let (word, value) = (keyword(word), next(&mut rest)?);
            let negated = word.strip_prefix(b"not-");
            let (name, wanted) = (negated.unwrap_or(&word), negated.is_none());
            let key = (name.to_vec(), wanted);
            let test = match name {
                b"id" => {
                    let mut ids = match self.tests.remove(&key) {
                        Some(Test::Ids(earlier)) => earlier,
                        _ => BTreeSet::new(),
                    };
                    ids.insert(id(value)?);
                    while let Some(another) = rest.next_if(|word| integer(word).is_ok()) {
                        ids.insert(id(another)?);
                    }
                    Test::Ids(ids)
                }
                b"type" => Test::Type(client_type(value)?),
                b"addr" => Test::Address(value),
                b"laddr" => Test::Listener(value),
                b"ip" => Test::Ip(value),
                b"user" => Test::User(value),
                b"name" => Test::Label(|details| &details.name, value),
                b"lib-name" => Test::Label(|details| &details.library, value),
                b"lib-ver" => Test::Label(|details| &details.library_version, value),
                b"db" => Test::Database(database(value)?),
                b"flags" => Test::Flags(letters("flags", value, FLAGS)?),
                b"capa" => Test::Capabilities(letters("capa", value, CAPABILITIES)?),
                b"maxage" if wanted => {
                    Test::Age(at_least(value, 1, "ERR maxage should be greater than 0")?)
                }
                b"idle" if wanted => {
                    Test::Idle(at_least(value, 1, "ERR idle should be greater than 0")?)
                }
                b"skipme" if wanted && (is(value, "yes") || is(value, "no")) => {
                    self.skips_sender = is(value, "yes");
                    continue;
                }
                _ => return Err(Failure::SYNTAX),
            };
            self.tests.insert(key, test);
        }
        Ok(self)
    }
}

impl Test<'_> {
    fn holds(&self, client: &Client, details: &Details, now: Monotonic) -> bool {
        let seconds = |since| now.saturating_duration_since(since).as_secs();
        let has_all = |own: &str, wanted: &BTreeSet<u8>| {
            wanted.iter().all(|letter| own.as_bytes().contains(letter))
        };
        match self {
            Self::Ids(ids) => ids.contains(&client.id),
            Self::Type(is_of_type) => is_of_type(details),
            Self::Address(address) => **address == client.address.to_string(),
            Self::Listener(address) => **address == client.listener.to_string(),
            Self::Ip(address) => **address == client.address.ip().to_string(),
            Self::User(name) => **name == details.user,
            Self::Label(label, text) => !text.is_empty() && **text == label(details),
            Self::Database(database) => *database == details.database,
            Self::Flags(letters) => has_all(&details.flags(), letters),
            Self::Capabilities(letters) => has_all(details.capabilities(), letters),
            Self::Age(least) => seconds(client.since) >= *least,
            Self::Idle(least) => {
                seconds(details.last_command.map_or(client.since, |(_, at)| at)) >= *least
            }
        }
    }
}

fn letters(filter: &str, text: &[u8], known: &[u8]) -> Result<BTreeSet<u8>> {
    if !text.iter().all(|letter| known.contains(letter)) {
        return Err(Failure::new(format!(
            "ERR Unknown {filter} found in the provided filter: {}",
            shown(text)
        )));
    }
    Ok(text.iter().copied().collect())
}

fn client_type(name: &[u8]) -> Result<fn(&Details) -> bool> {
    match &keyword(name)[..] {
        b"normal" => Ok(|details| !details.is_subscriber()),
        b"pubsub" => Ok(Details::is_subscriber),
        b"master" | b"primary" | b"replica" | b"slave" => Ok(|_| false),
        _ => Err(Failure::new(format!(
            "ERR Unknown client type '{}'",
            shown(name)
        ))),
    }
}
