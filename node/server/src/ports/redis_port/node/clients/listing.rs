//! This node's part of CLIENT LIST, KILL and UNBLOCK.

use std::collections::BTreeSet;

use bytes::Bytes;
use kelp_redis::Reply;
use kelp_redis::arguments::{at_least, integer, is, keyword, shown};
use kelp_seams::Monotonic;

use super::{Client, Clients, Details, Interrupt};
use crate::ports::failure::{Failure, Result};

impl Clients {
    pub(crate) fn list(&self, options: &[Bytes], now: Monotonic) -> Result<Reply> {
        let selected = match options {
            [] => self.select(|_, _| true),
            [by, name] if is(by, "type") => {
                let is_of_type = client_type(name)?;
                self.select(|_, details| is_of_type(details))
            }
            [by, ids @ ..] if is(by, "id") && !ids.is_empty() => {
                let ids = ids
                    .iter()
                    .map(|id| at_least(id, 0, "ERR Invalid client ID"))
                    .collect::<Result<BTreeSet<_>, _>>()?;
                self.select(|client, _| ids.contains(&client.id))
            }
            _ => return Err(Failure::SYNTAX),
        };
        Ok(Reply::bulks(
            selected.iter().map(|client| client.line(now).into()),
        ))
    }

    /// Returns the ids that match. The sender closes itself, after its reply.
    pub(crate) fn kill(&self, sender: u64, options: &[Bytes], now: Monotonic) -> Result<Reply> {
        let (mut id, mut listener, mut age_min, mut is_of_type) = (None, None, 0, None);
        let mut user = None;
        let (mut address, mut skips_sender, filters) = match options {
            [address] => (Some(address), false, &[][..]),
            _ => (None, true, options),
        };
        for filter in filters.chunks(2) {
            let value = filter.get(1).ok_or(Failure::SYNTAX)?;
            match &keyword(&filter[0])[..] {
                b"id" => {
                    id = Some(at_least(
                        value,
                        1,
                        "ERR client-id should be greater than 0",
                    )?);
                }
                b"maxage" => age_min = at_least(value, 1, "ERR maxage should be greater than 0")?,
                b"type" => is_of_type = Some(client_type(value)?),
                b"addr" => address = Some(value),
                b"laddr" => listener = Some(value),
                b"user" => user = Some(value),
                b"skipme" if is(value, "yes") || is(value, "no") => skips_sender = is(value, "yes"),
                _ => return Err(Failure::SYNTAX),
            }
        }
        let selected = self.select(|client, details| {
            id.is_none_or(|id| id == client.id)
                && address.is_none_or(|address| *address == client.address.to_string())
                && listener.is_none_or(|listener| *listener == client.listener.to_string())
                && user.is_none_or(|user| *user == details.user)
                && is_of_type.is_none_or(|is_of_type| is_of_type(details))
                && now.saturating_duration_since(client.since).as_secs() >= age_min
                && !(skips_sender && client.id == sender)
        });
        selected
            .iter()
            .filter(|client| client.id != sender)
            .for_each(|client| client.kill());
        Ok(Reply::Array(
            selected
                .iter()
                .map(|client| Reply::count(client.id))
                .collect(),
        ))
    }

    /// Returns the id if that client was blocked.
    pub(crate) fn unblock(&self, options: &[Bytes]) -> Result<Reply> {
        let interrupt = match &options[1..] {
            [] => Interrupt::Timeout,
            [how] if is(how, "timeout") => Interrupt::Timeout,
            [how] if is(how, "error") => Interrupt::Error,
            _ => {
                return Err(Failure::of(
                    "ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR",
                ));
            }
        };
        let id = integer(&options[0])?;
        let sender = self
            .get(id.cast_unsigned())
            .and_then(|client| client.details().interrupt.take());
        let sent = sender.and_then(|sender| sender.send(interrupt).ok());
        Ok(Reply::Array(
            sent.map(|()| Reply::Integer(id)).into_iter().collect(),
        ))
    }
}

impl Client {
    /// Client libraries parse the fields about Redis' buffers, so they are present and 0.
    pub(crate) fn line(&self, now: Monotonic) -> String {
        let (id, address, listener) = (self.id, self.address, self.listener);
        let unsent = self.inbox_bytes();
        let details = self.details();
        let Details {
            name,
            user,
            library,
            library_version,
            database,
            watched,
            subscriptions: [channels, patterns, shards],
            ..
        } = &*details;
        let flags = [
            ('O', details.is_monitor),
            ('P', details.is_subscriber()),
            ('x', details.queued.is_some()),
            ('b', details.is_blocked),
            ('t', details.redirect.is_some()),
            ('e', details.no_evict),
            ('T', details.no_touch),
        ];
        let flags: String = flags
            .into_iter()
            .filter_map(|(letter, is_set)| is_set.then_some(letter))
            .collect();
        let flags = if flags.is_empty() { "N" } else { &flags };
        let (command, used) = details.last_command.unwrap_or(("NULL", self.since));
        let [age, idle] =
            [self.since, used].map(|since| now.saturating_duration_since(since).as_secs());
        let queued = details.queued.map_or(-1, usize::cast_signed);
        let (redirect, protocol) = (
            details.redirect.map_or(-1, u64::cast_signed),
            details.version.number(),
        );
        format!(
            "id={id} addr={address} laddr={listener} fd=-1 name={name} age={age} idle={idle} \
             flags={flags} db={database} sub={channels} psub={patterns} ssub={shards} \
             multi={queued} watch={watched} qbuf=0 qbuf-free=0 argv-mem=0 multi-mem=0 rbs=0 rbp=0 obl=0 oll=0 \
             omem={unsent} tot-mem={unsent} events=r cmd={command} user={user} redir={redirect} \
             resp={protocol} lib-name={library} lib-ver={library_version}\n"
        )
    }
}

fn client_type(name: &[u8]) -> Result<fn(&Details) -> bool> {
    match &keyword(name)[..] {
        b"normal" => Ok(|details| !details.is_subscriber()),
        b"pubsub" => Ok(Details::is_subscriber),
        b"master" | b"replica" | b"slave" => Ok(|_| false),
        _ => Err(Failure::new(format!(
            "ERR Unknown client type '{}'",
            shown(name)
        ))),
    }
}
