//! HELLO, RESET, and the CLIENT commands about the connection itself.

use bytes::Bytes;
use kelp_redis::Reply;
use kelp_redis::arguments::{integer, is, keyword, shown};
use kelp_redis::route::ClientCommand;
use kelp_wire::RespVersion;

use super::Connection;
use crate::ports::connections::memory_use::MemoryUse;
use crate::ports::failure::{Failure, Result};
use crate::ports::redis_port::command_meta::CommandMeta;
use crate::ports::redis_port::listener::ServerKind;
use crate::ports::redis_port::node::info::REDIS_VERSION;
use crate::ports::redis_port::replies::Replies;
use crate::ports::redis_port::state::ReplyMode;
use crate::ports::redis_port::tracking::check_broadcast;

/// Maximum length of a client name or library field. Redis has no limit; a listing needs one.
const NAME_BYTES_MAX: usize = 1_024;

/// The arguments of HELLO [version [AUTH user password] [SETNAME name]].
#[derive(Default)]
pub(crate) struct Hello<'a> {
    version: Option<RespVersion>,
    pub(crate) login: Option<(&'a [u8], &'a [u8])>,
    name: Option<String>,
}

impl Connection {
    /// The login was a part of the check of its rights.
    pub(crate) fn hello(&mut self, arguments: &[Bytes]) -> Result<Reply> {
        let hello = Hello::parse(arguments)?;
        if let Some(name) = hello.name {
            self.client.details().name = name;
        }
        self.version = hello.version.unwrap_or(self.version);
        let mode = match self.kind {
            ServerKind::Cluster => "cluster",
            ServerKind::Sentinel => "sentinel",
            ServerKind::Standalone => "standalone",
        };
        let mut fields = vec![
            ("server", Reply::bulk("redis")),
            ("version", Reply::bulk(REDIS_VERSION)),
            ("proto", Reply::Integer(self.version.number())),
            ("id", Reply::count(self.client.id)),
            ("mode", Reply::bulk(mode)),
        ];
        if !self.is_sentinel() {
            // Every node accepts every command, so each appears as a master.
            fields.push(("role", Reply::bulk("master")));
        }
        fields.push(("modules", Reply::Array(Vec::new())));
        Ok(Reply::fields(fields))
    }

    /// Returns to the state of a new connection, except for its user.
    pub(crate) fn reset(&mut self) {
        self.transaction.clear();
        self.recipient.stop();
        self.version = RespVersion::default();
        self.database = 0;
        self.stale_reads = None;
        let mut details = self.client.details();
        details.name.clear();
        (details.no_evict, details.no_touch) = (false, false);
    }

    pub(crate) fn client_command(
        &mut self,
        replies: &mut Replies,
        meta: &CommandMeta,
        subcommand: ClientCommand,
        arguments: &[Bytes],
    ) -> Result<Reply> {
        let word = arguments.first().map_or_default(|word| keyword(word));
        match (subcommand, &word[..]) {
            (ClientCommand::Id, _) => return Ok(Reply::count(self.client.id)),
            (ClientCommand::Info, _) => return Ok(Reply::text(self.client.line(meta.started))),
            (ClientCommand::GetName, _) => {
                let name = self.client.details().name.clone();
                return Ok(Reply::optional((!name.is_empty()).then(|| name.into())));
            }
            (ClientCommand::GetRedirect, _) => return Ok(self.recipient.tracking.redirect_reply()),
            (ClientCommand::Tracking, _) => self.set_tracking(arguments, &replies.memory)?,
            (ClientCommand::TrackingInfo, _) => return Ok(self.recipient.tracking.describe()),
            (ClientCommand::Caching, choice) => self.recipient.tracking.set_caching(choice)?,
            // Valkey ignores the others too, so that a newer client can name them.
            (ClientCommand::Capabilities, _) => {
                let follows = arguments.iter().any(|name| keyword(name) == b"redirect");
                self.client.details().follows_redirects |= follows;
            }
            (ClientCommand::SetName, _) => self.client.details().name = client_name(&arguments[0])?,
            (ClientCommand::SetInfo, b"lib-name") => {
                self.client.details().library = plain(&shown(&arguments[0]), &arguments[1])?;
            }
            (ClientCommand::SetInfo, b"lib-ver") => {
                self.client.details().library_version =
                    plain(&shown(&arguments[0]), &arguments[1])?;
            }
            (ClientCommand::SetInfo, _) => {
                return Err(Failure::new(format!(
                    "ERR Unrecognized option '{}'",
                    shown(&arguments[0])
                )));
            }
            (ClientCommand::NoEvict, b"on" | b"off") => {
                self.client.details().no_evict = word == b"on";
            }
            (ClientCommand::NoTouch, b"on" | b"off") => {
                self.client.details().no_touch = word == b"on";
            }
            (ClientCommand::Reply, b"on") => replies.slots.set_mode(meta.slot, ReplyMode::On),
            (ClientCommand::Reply, b"off") => replies.slots.set_mode(meta.slot, ReplyMode::Off),
            (ClientCommand::Reply, b"skip") => replies.slots.set_mode(meta.slot, ReplyMode::Skip),
            (ClientCommand::NoEvict | ClientCommand::NoTouch | ClientCommand::Reply, _) => {
                return Err(Failure::SYNTAX);
            }
        }
        Ok(Reply::ok())
    }

    /// CLIENT TRACKING. A refused one changes nothing.
    fn set_tracking(&mut self, arguments: &[Bytes], memory: &MemoryUse) -> Result<()> {
        let exists = |client| self.context.registry().clients.get(client).is_some();
        if let Some(options) = self.recipient.tracking.parse(arguments, exists)? {
            let target = self.context.registry().clients.get(options.redirect());
            if target.is_some_and(|target| target.details().refuses_redirects) {
                return Err(Failure::of(
                    "ERR that client follows the events of Sentinel; it takes invalidations only on a \
                     port for data, in RESP3 or as a subscriber of __redis__:invalidate",
                ));
            }
            let served = self.context.replica().raft.slot_guard().served();
            if let Some(served) = served
                && !options.prefixes().is_empty()
                && !self.is_cluster()
            {
                check_broadcast(served, self.database)?;
            }
            self.may_hold(options.bytes(), memory)?;
            self.recipient.start_tracking(options);
        } else {
            self.recipient.stop_tracking();
        }
        Ok(())
    }
}

impl<'a> Hello<'a> {
    pub(crate) fn parse(arguments: &'a [Bytes]) -> Result<Self> {
        let mut hello = Self::default();
        let Some((version, mut rest)) = arguments.split_first() else {
            return Ok(hello);
        };
        let number = integer(version)
            .map_err(|_| Failure::of("ERR Protocol version is not an integer or out of range"))?;
        let version = RespVersion::from_number(number);
        hello.version = Some(version.ok_or(Failure::of("NOPROTO unsupported protocol version"))?);
        while let [option, values @ ..] = rest {
            rest = match values {
                [name, rest @ ..] if is(option, "setname") => {
                    hello.name = Some(client_name(name)?);
                    rest
                }
                [user, password, rest @ ..] if is(option, "auth") => {
                    hello.login = Some((user, password));
                    rest
                }
                _ => {
                    return Err(Failure::new(format!(
                        "ERR Syntax error in HELLO option '{}'",
                        shown(option)
                    )));
                }
            };
        }
        Ok(hello)
    }
}

fn client_name(name: &[u8]) -> Result<String> {
    plain("Client names", name)
}

/// A text that is safe to print in CLIENT LIST.
fn plain(subject: &str, text: &[u8]) -> Result<String> {
    if text.len() > NAME_BYTES_MAX {
        return Err(Failure::new(format!(
            "ERR {subject} cannot be longer than {NAME_BYTES_MAX} bytes."
        )));
    }
    if !text.iter().all(u8::is_ascii_graphic) {
        return Err(Failure::new(format!(
            "ERR {subject} cannot contain spaces, newlines or special characters."
        )));
    }
    Ok(String::from_utf8_lossy(text).into_owned())
}
