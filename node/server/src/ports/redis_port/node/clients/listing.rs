//! This node's part of CLIENT LIST, KILL and UNBLOCK.

use bytes::Bytes;
use kelp_redis::Reply;
use kelp_redis::arguments::{integer, is};
use kelp_seams::Monotonic;

use super::{Client, Clients, Details, Filter, Interrupt};
use crate::ports::failure::{Failure, Result};

impl Clients {
    pub(crate) fn list(&self, sender: u64, options: &[Bytes], now: Monotonic) -> Result<Reply> {
        let selected = Filter::of_list(options)?.select(self, sender, now);
        Ok(Reply::bulks(
            selected.iter().map(|client| client.line(now).into()),
        ))
    }

    /// Returns the ids that match. The sender closes itself, after its reply.
    pub(crate) fn kill(&self, sender: u64, options: &[Bytes], now: Monotonic) -> Result<Reply> {
        let selected = Filter::of_kill(options)?.select(self, sender, now);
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
        let (flags, capabilities) = (details.flags(), details.capabilities());
        let (command, used) = details.last_command.unwrap_or(("NULL", self.since));
        let [age, idle] =
            [self.since, used].map(|since| now.saturating_duration_since(since).as_secs());
        let queued = details.queued.map_or(-1, usize::cast_signed);
        let redirect = details.redirect.map_or(-1, u64::cast_signed);
        let protocol = details.version.number();
        format!(
            "id={id} addr={address} laddr={listener} fd=-1 name={name} age={age} idle={idle} \
             flags={flags} db={database} sub={channels} psub={patterns} ssub={shards} \
             multi={queued} watch={watched} qbuf=0 qbuf-free=0 argv-mem=0 multi-mem=0 rbs=0 rbp=0 obl=0 oll=0 \
             omem={unsent} tot-mem={unsent} events=r cmd={command} user={user} redir={redirect} \
             resp={protocol} lib-name={library} lib-ver={library_version} capa={capabilities}\n"
        )
    }
}
