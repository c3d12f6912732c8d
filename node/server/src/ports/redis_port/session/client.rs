//! The CLIENT commands about the connection itself.

use bytes::Bytes;
use kelp_redis::Reply;
use kelp_redis::arguments::{keyword, shown};
use kelp_redis::route::ClientCommand;

use super::{Mark, Session};
use crate::ports::failure::{Failure, Result};
use crate::ports::redis_port::state::ReplyMode;

/// Maximum length of a client name or library field. Redis has no limit; a listing needs one.
const NAME_BYTES_MAX: usize = 1_024;

impl Session {
    pub(super) fn client_command(
        &mut self,
        mark: Mark,
        subcommand: ClientCommand,
        arguments: &[Bytes],
    ) -> Result<Reply> {
        let word = arguments
            .first()
            .map(|word| keyword(word))
            .unwrap_or_default();
        match (subcommand, &word[..]) {
            (ClientCommand::Id, _) => return Ok(Reply::count(self.client.id)),
            (ClientCommand::Info, _) => return Ok(Reply::text(self.client.line(mark.started))),
            (ClientCommand::GetName, _) => {
                let name = self.client.details().name.clone();
                return Ok(Reply::optional((!name.is_empty()).then(|| name.into())));
            }
            (ClientCommand::GetRedirect, _) => return Ok(self.recipient.tracking.redirect_reply()),
            (ClientCommand::Tracking, _) => self.set_tracking(arguments)?,
            (ClientCommand::TrackingInfo, _) => return Ok(self.recipient.tracking.describe()),
            (ClientCommand::Caching, choice) => self.recipient.tracking.set_caching(choice)?,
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
            (ClientCommand::Reply, b"on") => self.replies.set_mode(mark.slot, ReplyMode::On),
            (ClientCommand::Reply, b"off") => self.replies.set_mode(mark.slot, ReplyMode::Off),
            (ClientCommand::Reply, b"skip") => self.replies.set_mode(mark.slot, ReplyMode::Skip),
            (ClientCommand::NoEvict | ClientCommand::NoTouch | ClientCommand::Reply, _) => {
                return Err(Failure::SYNTAX);
            }
        }
        Ok(Reply::ok())
    }

    /// CLIENT TRACKING. A refused one changes nothing.
    fn set_tracking(&mut self, arguments: &[Bytes]) -> Result<()> {
        let exists = |client| self.context.registry().clients.get(client).is_some();
        if let Some(options) = self.recipient.tracking.parse(arguments, exists)? {
            self.may_hold(options.bytes())?;
            self.recipient.start_tracking(options);
        } else {
            self.recipient.stop_tracking();
        }
        Ok(())
    }
}

pub(super) fn client_name(name: &[u8]) -> Result<String> {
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
