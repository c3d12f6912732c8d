//! The options of CLIENT TRACKING on one connection, and which changes it is told of.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use kelp_redis::Reply;
use kelp_redis::arguments::{integer, is, keyword, next, shown};
use kelp_state::Revision;

use crate::ports::failure::{Failure, Result};
use crate::ports::redis_port::tracking::prefix_of;

/// As many as a connection has in flight. Beyond that, NOLOOP lets an invalidation through.
const OWN_WRITES_MAX: usize = 4_096;
/// The memory of a connection's prefixes: some thousands.
const PREFIX_BYTES_MAX: usize = 256 << 10;

/// The options, while tracking is on. Few connections track, so they are boxed.
///
/// Invariants:
/// - At most one of BCAST, OPTIN and OPTOUT is set. BCAST changes only while tracking is off.
///   Test: `options_that_break_an_invariant_are_refused`.
/// - There are prefixes exactly with BCAST, and none of them starts with another.
///   Asserted in `turn_on`. Test: `options_that_break_an_invariant_are_refused`.
/// - Only OPTIN and OPTOUT are ever inverted, and only NOLOOP keeps the connection's own writes.
///   Test: `caching_needs_the_mode_that_it_inverts`.
///   Test: `only_noloop_hides_the_writes_of_the_connection`.
#[derive(Default)]
pub(in crate::ports::redis_port) struct Tracking(Option<Box<Options>>);

#[derive(Default)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "they are the options of the command"
)]
pub(in crate::ports::redis_port) struct Options {
    /// The client that receives the invalidations; 0 for this connection.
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
    bytes: usize,
    /// The newest comes first.
    own_writes: VecDeque<Revision>,
}

impl Tracking {
    /// The options that the arguments of CLIENT TRACKING lead to; `None` for OFF.
    pub(crate) fn parse(
        &self,
        arguments: &[Bytes],
        client_exists: impl Fn(u64) -> bool,
    ) -> Result<Option<Options>> {
        let (mut new, mut prefixes, mut rest) =
            (Options::default(), Vec::new(), arguments[1..].iter());
        while let Some(option) = rest.next() {
            match &keyword(option)[..] {
                b"redirect" if new.redirect != 0 => {
                    return Err(Failure::of(
                        "ERR A client can only redirect to a single other client",
                    ));
                }
                b"redirect" => {
                    new.redirect = integer(next(&mut rest)?)?.cast_unsigned();
                    if !client_exists(new.redirect) {
                        return Err(Failure::of(
                            "ERR The client ID you want redirect to does not exist",
                        ));
                    }
                }
                b"bcast" => new.is_broadcast = true,
                b"optin" => new.is_opt_in = true,
                b"optout" => new.is_opt_out = true,
                b"noloop" => new.is_no_loop = true,
                b"prefix" => prefixes.push(Bytes::copy_from_slice(next(&mut rest)?)),
                _ => return Err(Failure::SYNTAX),
            }
        }
        // Redis reports a wrong option before a wrong switch, and even with OFF.
        if is(&arguments[0], "off") {
            return Ok(None);
        }
        if !is(&arguments[0], "on") {
            return Err(Failure::SYNTAX);
        }
        let old = self.0.as_deref();
        new.check(old, !prefixes.is_empty()).map_err(Failure::of)?;
        new.prefixes = old.map_or_default(|old| old.prefixes.clone());
        new.add_prefixes(prefixes)?;
        let prefixes = new.prefixes.iter();
        new.bytes = prefixes
            .map(|prefix| 2 * size_of::<Bytes>() + prefix.len())
            .sum();
        Ok(Some(new))
    }

    pub(crate) fn turn_on(&mut self, options: Options) {
        assert_ne!(
            options.is_broadcast,
            options.prefixes.is_empty(),
            "there are prefixes exactly with BCAST"
        );
        self.0 = Some(Box::new(options));
    }

    /// Returns whether it was on.
    pub(crate) fn turn_off(&mut self) -> bool {
        self.0.take().is_some()
    }

    pub(crate) fn is_on(&self) -> bool {
        self.0.is_some()
    }

    pub(crate) fn is_no_loop(&self) -> bool {
        self.0.as_deref().is_some_and(Options::is_no_loop)
    }

    pub(crate) fn is_broadcast(&self) -> bool {
        self.0.as_ref().is_some_and(|options| options.is_broadcast)
    }

    pub(crate) fn bytes(&self) -> usize {
        self.0.as_deref().map_or(0, Options::bytes)
    }

    /// CLIENT CACHING.
    pub(crate) fn set_caching(&mut self, choice: &[u8]) -> Result<()> {
        let options = self.0.as_mut().ok_or(Failure::of(
            "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled",
        ))?;
        match &keyword(choice)[..] {
            b"yes" if !options.is_opt_in => Err(Failure::of(
                "ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.",
            )),
            b"no" if !options.is_opt_out => Err(Failure::of(
                "ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.",
            )),
            b"yes" | b"no" => {
                options.is_inverted = true;
                Ok(())
            }
            _ => Err(Failure::SYNTAX),
        }
    }

    pub(crate) fn forget_caching(&mut self) {
        if let Some(options) = &mut self.0 {
            options.is_inverted = false;
        }
    }

    /// Whether the keys of the next read must be registered.
    pub(crate) fn tracks_next_read(&self) -> bool {
        let options = self.0.as_deref();
        options.is_some_and(|options| {
            !options.is_broadcast && options.is_opt_in == options.is_inverted
        })
    }

    #[inline]
    pub(crate) fn note_own_write(&mut self, revision: Revision) {
        if let Some(options) = &mut self.0
            && options.is_no_loop
            && revision != Revision::ABSENT
        {
            options.own_writes.truncate(OWN_WRITES_MAX);
            options.own_writes.push_front(revision);
        }
    }

    /// Whether a change at this revision causes an invalidation.
    pub(crate) fn reports(&self, revision: Revision) -> bool {
        let options = self.0.as_deref();
        options.is_some_and(|options| !options.own_writes.contains(&revision))
    }

    /// The client that receives the invalidations; 0 for this connection.
    pub(crate) fn redirect(&self) -> Option<u64> {
        self.0.as_ref().map(|options| options.redirect)
    }

    pub(crate) fn note_broken_redirect(&mut self) {
        if let Some(options) = &mut self.0 {
            options.is_redirect_broken = true;
        }
    }

    /// CLIENT GETREDIR.
    pub(crate) fn redirect_reply(&self) -> Reply {
        Reply::Integer(self.redirect().map_or(-1, u64::cast_signed))
    }

    /// CLIENT TRACKINGINFO.
    pub(crate) fn describe(&self) -> Reply {
        let off = Options::default();
        let options = self.0.as_deref().unwrap_or(&off);
        let flags = [
            ("on", self.is_on()),
            ("off", !self.is_on()),
            ("bcast", options.is_broadcast),
            ("optin", options.is_opt_in),
            ("optout", options.is_opt_out),
            ("caching-yes", options.is_inverted && options.is_opt_in),
            ("caching-no", options.is_inverted && !options.is_opt_in),
            ("noloop", options.is_no_loop),
            ("broken_redirect", options.is_redirect_broken),
        ];
        let flags = flags
            .into_iter()
            .filter(|(_, is_set)| *is_set)
            .map(|(name, _)| Reply::bulk(name));
        Reply::fields([
            ("flags", Reply::Set(flags.collect())),
            ("redirect", self.redirect_reply()),
            ("prefixes", Reply::bulks(options.prefixes.iter().cloned())),
        ])
    }

    /// The command that turns tracking on, with the option that needs more rights.
    pub(crate) fn command(&self) -> Option<Vec<Bytes>> {
        let mode = self.0.as_ref()?.is_broadcast.then_some("bcast");
        let words = ["client", "tracking", "on"].into_iter().chain(mode);
        Some(words.map(Bytes::from).collect())
    }
}

impl Options {
    pub(crate) fn redirect(&self) -> u64 {
        self.redirect
    }

    pub(crate) fn prefixes(&self) -> &BTreeSet<Bytes> {
        &self.prefixes
    }

    pub(crate) fn is_no_loop(&self) -> bool {
        self.is_no_loop
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    fn check(&self, old: Option<&Self>, has_prefixes: bool) -> Result<(), &'static str> {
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
            return Err(Failure::new(format!(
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
                return Err(Failure::new(format!(
                    "ERR Prefix '{prefix}' overlaps with {which} prefix '{other}'. Prefixes for a single client must not overlap."
                )));
            }
            self.prefixes.insert(prefix);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs CLIENT TRACKING on a node whose only other client has the id 7.
    fn set(tracking: &mut Tracking, line: &'static str) -> Result<()> {
        let arguments: Vec<_> = line.split(' ').map(Bytes::from).collect();
        match tracking.parse(&arguments, |client| client == 7)? {
            Some(options) => tracking.turn_on(options),
            None => assert!(tracking.turn_off()),
        }
        Ok(())
    }

    #[test]
    fn options_that_break_an_invariant_are_refused() {
        for (first, second, expected) in [
            ("on", "on prefix a", "requires BCAST"),
            ("on", "on bcast", "switch BCAST"),
            ("on", "on optin optout", "both OPTIN and OPTOUT"),
            ("on", "on redirect 8", "does not exist"),
            ("on", "on redirect 7 redirect 7", "single other client"),
            ("on optin", "on optout", "switch OPTIN/OPTOUT"),
            ("on bcast", "on bcast optin", "not compatible"),
            ("on bcast prefix ab", "on bcast prefix a", "an existing"),
            (
                "on bcast prefix a",
                "on bcast prefix b prefix bc",
                "another",
            ),
        ] {
            let mut tracking = Tracking::default();
            set(&mut tracking, first).unwrap();
            let error = set(&mut tracking, second).unwrap_err().to_string();
            assert!(error.contains(expected), "{second}: {error}");
        }
    }

    #[test]
    fn caching_inverts_the_default_until_it_is_forgotten() {
        for (line, choice, default) in [("on optin", "yes", false), ("on optout", "no", true)] {
            let mut tracking = Tracking::default();
            set(&mut tracking, line).unwrap();
            assert_eq!(tracking.tracks_next_read(), default);
            tracking.set_caching(choice.as_bytes()).unwrap();
            assert_eq!(tracking.tracks_next_read(), !default);
            tracking.forget_caching();
            assert_eq!(tracking.tracks_next_read(), default);
        }
    }

    #[test]
    fn only_noloop_hides_the_writes_of_the_connection() {
        let (mut tracking, own, other) = (Tracking::default(), Revision::new(5), Revision::new(6));
        for (line, expected) in [
            ("on", [true, true]),
            ("on noloop", [false, true]),
            ("off", [false, false]),
        ] {
            set(&mut tracking, line).unwrap();
            tracking.note_own_write(own);
            assert_eq!(
                [own, other].map(|revision| tracking.reports(revision)),
                expected,
                "{line}"
            );
        }
    }

    #[test]
    fn caching_needs_the_mode_that_it_inverts() {
        for (line, expected) in [
            ("on", [false, false]),
            ("on bcast", [false, false]),
            ("on optin", [true, false]),
            ("on optout", [false, true]),
        ] {
            let mut tracking = Tracking::default();
            set(&mut tracking, line).unwrap();
            let accepted =
                ["yes", "no"].map(|choice| tracking.set_caching(choice.as_bytes()).is_ok());
            assert_eq!(accepted, expected, "{line}");
        }
    }
}
