//! CLIENT TRACKING: its options, the keys that a connection reads, and its invalidations.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use kelp_raft::Revision;
use kelp_redis::arguments::{integer, is, keyword, next, shown};
use kelp_redis::command::{Command, Group, Property};
use kelp_redis::table::Flag;
use kelp_redis::{Error, Reply, Result};
use kelp_wire::RespVersion;

use super::Session;
use crate::base::lock::lock;
use crate::ports::redis_port::clients::Delivery;
use crate::ports::redis_port::parameters::Local;
use crate::ports::redis_port::tracking::prefix_of;

/// As many as a connection has in flight. Beyond that, NOLOOP lets an invalidation through.
const OWN_WRITES_MAX: usize = 4_096;
/// The memory of a connection's prefixes: some thousands.
const PREFIX_BYTES_MAX: usize = 256 << 10;

#[derive(Default)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "they are the options of the command"
)]
pub(super) struct Tracking {
    /// 0 for this connection.
    redirect: u64,
    is_broadcast: bool,
    is_opt_in: bool,
    is_opt_out: bool,
    is_no_loop: bool,
    /// CLIENT CACHING has inverted the default for the next command.
    is_inverted: bool,
    is_redirect_broken: bool,
    prefixes: BTreeSet<Bytes>,
    /// Their memory, here and in the tracking table.
    pub(super) bytes: usize,
    own_writes: VecDeque<Revision>,
}

impl Session {
    pub(super) fn set_tracking(&mut self, arguments: &[Bytes]) -> Result<Reply> {
        let (mut new, mut prefixes, mut rest) =
            (Tracking::default(), Vec::new(), arguments[1..].iter());
        while let Some(option) = rest.next() {
            match &keyword(option)[..] {
                b"redirect" if new.redirect != 0 => {
                    return Err(Error::of(
                        "ERR A client can only redirect to a single other client",
                    ));
                }
                b"redirect" => {
                    let target = self
                        .context
                        .registry()
                        .clients
                        .get(integer(next(&mut rest)?)?.cast_unsigned());
                    new.redirect = target
                        .ok_or(Error::of(
                            "ERR The client ID you want redirect to does not exist",
                        ))?
                        .id;
                }
                b"bcast" => new.is_broadcast = true,
                b"optin" => new.is_opt_in = true,
                b"optout" => new.is_opt_out = true,
                b"noloop" => new.is_no_loop = true,
                b"prefix" => prefixes.push(Bytes::copy_from_slice(next(&mut rest)?)),
                _ => return Err(Error::syntax()),
            }
        }
        if is(&arguments[0], "off") {
            self.stop_tracking();
        } else if is(&arguments[0], "on") {
            new.check(self.tracking.as_deref(), !prefixes.is_empty())
                .map_err(Error::of)?;
            new.prefixes = self
                .tracking
                .as_ref()
                .map(|old| old.prefixes.clone())
                .unwrap_or_default();
            new.add_prefixes(prefixes)?;
            let sizes = new
                .prefixes
                .iter()
                .map(|it| 2 * size_of::<Bytes>() + it.len());
            new.bytes = sizes.sum();
            self.may_hold(new.bytes)?;
            lock(&self.context.registry().tracking).enable(
                &self.client,
                new.prefixes.clone(),
                new.is_no_loop,
            );
            self.client.details().redirect = Some(new.redirect);
            self.tracking = Some(Box::new(new));
        } else {
            return Err(Error::syntax());
        }
        Ok(Reply::ok())
    }

    pub(super) fn stop_tracking(&mut self) {
        if self.tracking.take().is_some() {
            lock(&self.context.registry().tracking).disable(self.client.id);
            self.client.details().redirect = None;
        }
    }

    pub(super) fn set_caching(&mut self, choice: &[u8]) -> Result<Reply> {
        let tracking = self.tracking.as_mut().ok_or(Error::of(
            "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled",
        ))?;
        match &keyword(choice)[..] {
            b"yes" if !tracking.is_opt_in => Err(Error::of(
                "ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.",
            )),
            b"no" if !tracking.is_opt_out => Err(Error::of(
                "ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.",
            )),
            b"yes" | b"no" => {
                tracking.is_inverted = true;
                Ok(Reply::ok())
            }
            _ => Err(Error::syntax()),
        }
    }

    /// CLIENT CACHING holds for one command or transaction.
    pub(super) fn forget_caching(&mut self, command: &Command) {
        if let Some(tracking) = &mut self.tracking {
            tracking.is_inverted &=
                self.transaction.is_open() || command.is(Property::KeepsCaching);
        }
    }

    pub(super) fn redirect(&self) -> Reply {
        Reply::Integer(
            self.tracking
                .as_ref()
                .map_or(-1, |tracking| tracking.redirect.cast_signed()),
        )
    }

    pub(super) fn tracking_info(&self) -> Reply {
        let off = Tracking::default();
        let tracking = self.tracking.as_deref().unwrap_or(&off);
        let flags = [
            (if self.tracking.is_some() { "on" } else { "off" }, true),
            ("bcast", tracking.is_broadcast),
            ("optin", tracking.is_opt_in),
            ("optout", tracking.is_opt_out),
            (
                if tracking.is_opt_in {
                    "caching-yes"
                } else {
                    "caching-no"
                },
                tracking.is_inverted,
            ),
            ("noloop", tracking.is_no_loop),
            ("broken_redirect", tracking.is_redirect_broken),
        ];
        Reply::fields([
            (
                "flags",
                Reply::Set(
                    flags
                        .iter()
                        .filter(|flag| flag.1)
                        .map(|flag| Reply::bulk(flag.0))
                        .collect(),
                ),
            ),
            ("redirect", self.redirect()),
            ("prefixes", Reply::bulks(tracking.prefixes.iter().cloned())),
        ])
    }

    /// Registers the keys that a command is about to read. For a script these are the declared ones.
    pub(super) fn track(&self, command: &Command, arguments: &[Bytes]) {
        let tracks = self.tracking.as_ref().is_some_and(|tracking| {
            !tracking.is_broadcast && tracking.is_opt_in == tracking.is_inverted
        });
        if tracks && is_cacheable(command) {
            for key in command.keys_of(arguments) {
                lock(&self.context.registry().tracking).remember(
                    self.client.id,
                    key,
                    self.context.parameters.get(Local::TrackedKeysMax),
                );
            }
        }
    }

    /// Invalidates the keys of a read after its reply, because they may not be registered.
    pub(super) fn invalidate_read(&self, command: &Command, arguments: &[Bytes]) {
        if self.tracking.is_some() && is_cacheable(command) {
            for key in command.keys_of(arguments) {
                let keys = vec![Bytes::copy_from_slice(key)];
                self.client
                    .deliver(Delivery::Invalidation(Some(keys), Revision::ABSENT));
            }
        }
    }

    /// Makes a tracking client drop all that it has cached.
    pub(super) fn invalidate_all(&self) {
        if self.tracking.is_some() {
            self.client
                .deliver(Delivery::Invalidation(None, Revision::ABSENT));
        }
    }

    pub(super) fn note_own_write(&mut self, revision: Revision) {
        if let Some(tracking) = self
            .tracking
            .as_mut()
            .filter(|tracking| tracking.is_no_loop && revision != Revision::ABSENT)
        {
            tracking.own_writes.truncate(OWN_WRITES_MAX);
            tracking.own_writes.push_front(revision);
        }
    }

    /// The command that turns tracking on, with the option that needs more rights.
    pub(super) fn tracking_command(&self) -> Option<Vec<Bytes>> {
        let mode = self.tracking.as_ref()?.is_broadcast.then_some("bcast");
        let words = ["client", "tracking", "on"].into_iter().chain(mode);
        Some(words.map(Bytes::from).collect())
    }

    /// With NOLOOP, invalidations wait until the revisions of the connection's writes are known.
    pub(super) fn holds_invalidations(&self) -> bool {
        self.messages.are_waiting
            && self.lane.is_writing()
            && self
                .tracking
                .as_ref()
                .is_some_and(|tracking| tracking.is_no_loop)
    }

    /// Like `route_invalidation`. After the connection's own write the key stays tracked.
    pub(super) fn route_change(&mut self, key: Bytes, revision: Revision) -> Option<Reply> {
        if self.tracking.as_ref()?.own_writes.contains(&revision)
            || !lock(&self.context.registry().tracking).forget(self.client.id, &key)
        {
            return None;
        }
        self.route_invalidation(Reply::bulks([key]), revision)
    }

    /// Drops or redirects an invalidation, or returns the message for this connection.
    pub(super) fn route_invalidation(&mut self, keys: Reply, revision: Revision) -> Option<Reply> {
        let keys = self.only_readable(keys)?;
        let tracking = self
            .tracking
            .as_mut()
            .filter(|tracking| !tracking.own_writes.contains(&revision))?;
        if tracking.redirect == 0 {
            return self
                .invalidation(keys)
                .filter(|_| self.version == RespVersion::V3);
        }
        if let Some(target) = self.context.registry().clients.get(tracking.redirect) {
            target.deliver(Delivery::Redirected(keys));
            return None;
        }
        tracking.is_redirect_broken = true;
        (self.version == RespVersion::V3)
            .then(|| Reply::Push(vec![Reply::bulk("tracking-redir-broken"), self.redirect()]))
    }

    /// In RESP2, only a subscriber can receive one.
    pub(super) fn invalidation(&self, keys: Reply) -> Option<Reply> {
        let keys = self.only_readable(keys)?;
        match self.version {
            RespVersion::V3 => Some(Reply::Push(vec![Reply::bulk("invalidate"), keys])),
            RespVersion::V2 => self.only_receives().then(|| {
                Reply::Push(vec![
                    Reply::bulk("message"),
                    Reply::bulk("__redis__:invalidate"),
                    keys,
                ])
            }),
        }
    }

    /// The keys of an invalidation that the user may read; `None` if there are none.
    fn only_readable(&self, keys: Reply) -> Option<Reply> {
        let Reply::Array(mut keys) = keys else {
            return Some(keys);
        };
        keys.retain(|key| matches!(key, Reply::Bulk(key) if self.may_read(key)));
        (!keys.is_empty()).then_some(Reply::Array(keys))
    }
}

fn is_cacheable(command: &Command) -> bool {
    command.has(Flag::ReadOnly) || command.group == Group::Scripting
}

impl Tracking {
    fn check(
        &self,
        old: Option<&Self>,
        has_prefixes: bool,
    ) -> std::result::Result<(), &'static str> {
        if has_prefixes && !self.is_broadcast {
            Err("ERR PREFIX option requires BCAST mode to be enabled")
        } else if old.is_some_and(|old| old.is_broadcast != self.is_broadcast) {
            Err(
                "ERR You can't switch BCAST mode on/off before disabling tracking for this client, and then re-enabling it with a different mode.",
            )
        } else if self.is_broadcast && (self.is_opt_in || self.is_opt_out) {
            Err("ERR OPTIN and OPTOUT are not compatible with BCAST")
        } else if self.is_opt_in && self.is_opt_out {
            Err("ERR You can't use both OPTIN and OPTOUT")
        } else if old.is_some_and(|old| {
            (old.is_opt_in && self.is_opt_out) || (old.is_opt_out && self.is_opt_in)
        }) {
            Err(
                "ERR You can't switch OPTIN/OPTOUT mode before disabling tracking for this client, and then re-enabling it with a different mode.",
            )
        } else {
            Ok(())
        }
    }

    fn add_prefixes(&mut self, added: Vec<Bytes>) -> Result<()> {
        if self
            .prefixes
            .iter()
            .chain(&added)
            .map(|prefix| size_of::<Bytes>() + prefix.len())
            .sum::<usize>()
            > PREFIX_BYTES_MAX
        {
            return Err(Error::new(format!(
                "ERR the prefixes of a connection have at most {PREFIX_BYTES_MAX} bytes"
            )));
        }
        if added.is_empty() && self.is_broadcast {
            self.prefixes = [Bytes::new()].into();
        }
        let existing = self.prefixes.clone();
        for prefix in added.into_iter().rev() {
            let longer = self
                .prefixes
                .range::<Bytes, _>(&prefix..)
                .next()
                .filter(|other| other.starts_with(&prefix));
            if let Some(other) = prefix_of(&self.prefixes, &prefix).or(longer) {
                let which = if existing.contains(other) {
                    "an existing"
                } else {
                    "another provided"
                };
                let (prefix, other) = (shown(&prefix), shown(other));
                return Err(Error::new(format!(
                    "ERR Prefix '{prefix}' overlaps with {which} prefix '{other}'. Prefixes for a single client must not overlap."
                )));
            }
            self.prefixes.insert(prefix);
        }
        Ok(())
    }
}
