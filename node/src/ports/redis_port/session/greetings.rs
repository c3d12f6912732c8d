//! HELLO, AUTH and RESET.

use bytes::Bytes;
use kelp_redis::arguments::{integer, is, shown};
use kelp_redis::{Error, Reply, Result};
use kelp_wire::RespVersion;

use super::Session;
use super::client::ReplyMode;
use super::transaction::Transaction;
use crate::ports::redis_port::info::REDIS_VERSION;

/// The only user.
const USER: &[u8] = b"default";

const NO_PASSWORD: &str = "ERR AUTH <password> called without any password configured for the \
                           default user. Are you sure your configuration is correct?";

const WRONG_PASSWORD: &str = "WRONGPASS invalid username-password pair or user is disabled.";

impl Session {
    /// HELLO [version [AUTH user password] [SETNAME name]]. Applies all options or none.
    pub(super) fn hello(&mut self, arguments: &[Bytes]) -> Result<Reply> {
        let version = match arguments.first().map(|version| integer(version)) {
            None => self.version,
            Some(Err(_)) => {
                return Err(Error::of(
                    "ERR Protocol version is not an integer or out of range",
                ));
            }
            Some(Ok(number)) => RespVersion::from_number(number)
                .ok_or(Error::of("NOPROTO unsupported protocol version"))?,
        };
        let (mut name, mut rest) = (None, arguments.get(1..).unwrap_or_default());
        while let [option, values @ ..] = rest {
            rest = match values {
                [wanted, rest @ ..] if is(option, "setname") => {
                    name = Some(wanted);
                    rest
                }
                [_, _, rest @ ..] if is(option, "auth") => auth(&values[..2]).map(|_| rest)?,
                _ => {
                    return Err(Error::new(format!(
                        "ERR Syntax error in HELLO option '{}'",
                        shown(option)
                    )));
                }
            };
        }
        if let Some(name) = name {
            self.set_name(name)?;
        }
        self.version = version;
        let mode = if self.is_cluster {
            "cluster"
        } else {
            "standalone"
        };
        Ok(Reply::fields([
            ("server", Reply::bulk("redis")),
            ("version", Reply::bulk(REDIS_VERSION)),
            ("proto", Reply::Integer(version.number())),
            ("id", Reply::count(self.client.id)),
            // Every node accepts every command, so each appears as a master.
            ("mode", Reply::bulk(mode)),
            ("role", Reply::bulk("master")),
            ("modules", Reply::Array(Vec::new())),
        ]))
    }

    /// Returns to the state of a new connection.
    pub(super) fn reset(&mut self) {
        self.transaction = Transaction::default();
        self.unsubscribe_all();
        self.stop_tracking();
        self.set_monitor(false);
        while self.client.next_delivery().is_some() {}
        (self.version, self.database, self.reply_mode) = (RespVersion::default(), 0, ReplyMode::On);
        let mut details = self.client.details();
        details.name.clear();
        (details.no_evict, details.no_touch) = (false, false);
    }
}

/// There are no passwords: the user `default` succeeds with any.
pub(super) fn auth(credentials: &[Bytes]) -> Result<Reply> {
    match credentials {
        [_] => Err(Error::of(NO_PASSWORD)),
        [user, _] if user == USER => Ok(Reply::ok()),
        [_, _] => Err(Error::of(WRONG_PASSWORD)),
        _ => Err(Error::syntax()),
    }
}
