//! HELLO, AUTH and RESET.
//!
//! A login is part of the check of its command: it has succeeded when the command runs.

use bytes::Bytes;
use kelp_redis::Reply;
use kelp_redis::arguments::{integer, is, shown};
use kelp_wire::{RespVersion, Status};

use super::Session;
use super::client::client_name;
use crate::access::{AccessRefusal, RightsCheck, Verdict};
use crate::ports::connections::connection::Frame;
use crate::ports::failure::{Failure, Result};
use crate::ports::redis_port::answer::FULL;
use crate::ports::redis_port::info::REDIS_VERSION;
use crate::ports::redis_port::sentinel::NO_MASTER;

const NO_PASSWORD: &str = "ERR AUTH <password> called without any password configured for the \
                           default user. Are you sure your configuration is correct?";

const HELLO_WITHOUT_LOGIN: &str = "NOAUTH HELLO must be called with the client already \
    authenticated, otherwise the HELLO <proto> AUTH <user> <pass> option can be used to \
    authenticate the client and select the RESP protocol version at the same time";

/// The arguments of HELLO [version [AUTH user password] [SETNAME name]].
#[derive(Default)]
struct Hello<'a> {
    version: Option<RespVersion>,
    login: Option<(&'a [u8], &'a [u8])>,
    name: Option<String>,
}

impl Session {
    /// AUTH [user] password. `None`: it must be presented again.
    pub(super) fn check_auth(&mut self, arguments: &[Bytes]) -> Option<Result<()>> {
        match arguments {
            [_] if self.context.is_default_open() => {
                // Another node may just have set the password.
                self.login.gate.wait_for_table()?;
                Some(Err(Failure::of(NO_PASSWORD)))
            }
            [password] => self.log_in(b"default", password),
            [user, password] => self.log_in(user, password),
            _ => Some(Err(Failure::SYNTAX)),
        }
    }

    /// Checks all options of HELLO before its login, so that all apply or none.
    pub(super) fn check_hello(&mut self, arguments: &[Bytes]) -> Option<Result<()>> {
        match Hello::parse(arguments).map(|hello| hello.login) {
            Err(error) => Some(Err(error)),
            Ok(Some((user, password))) => self.log_in(user, password),
            Ok(None) => match self.login.gate.decide(|_| Ok(RightsCheck::Repeated)) {
                Verdict::Refused(AccessRefusal::NoLogin) => Some(Err(Failure::of(
                    HELLO_WITHOUT_LOGIN,
                )
                .caused_by(Status::Refused))),
                verdict => self.login.outcome_of(verdict),
            },
        }
    }

    pub(super) fn hello(&mut self, arguments: &[Bytes]) -> Result<Reply> {
        let hello = Hello::parse(arguments)?;
        // Lettuce stays with the first Sentinel whose handshake succeeds.
        if self.is_sentinel && self.context.registry().sentinel.is_down() {
            return Err(NO_MASTER);
        }
        if let Some(name) = hello.name {
            self.client.details().name = name;
        }
        self.version = hello.version.unwrap_or(self.version);
        let mode = if self.is_cluster {
            "cluster"
        } else if self.is_sentinel {
            "sentinel"
        } else {
            "standalone"
        };
        let mut fields = vec![
            ("server", Reply::bulk("redis")),
            ("version", Reply::bulk(REDIS_VERSION)),
            ("proto", Reply::Integer(self.version.number())),
            ("id", Reply::count(self.client.id)),
            ("mode", Reply::bulk(mode)),
        ];
        if !self.is_sentinel {
            // Every node accepts every command, so each appears as a master.
            fields.push(("role", Reply::bulk("master")));
        }
        fields.push(("modules", Reply::Array(Vec::new())));
        Ok(Reply::fields(fields))
    }

    /// Returns to the state of a new connection, except for its user.
    pub(super) fn reset(&mut self) {
        self.transaction.clear();
        self.recipient.stop();
        (self.version, self.database) = (RespVersion::default(), 0);
        self.replies.reset_mode();
        let mut details = self.client.details();
        details.name.clear();
        (details.no_evict, details.no_touch) = (false, false);
    }

    /// Closes a connection without a user whose command is too long for that. It has one after all
    /// if this node's table was outdated.
    pub(super) fn refuse_long_command(&mut self, needed: usize) -> Frame {
        match self.login.gate.decide(|_| Ok(RightsCheck::Repeated)) {
            Verdict::Allowed => Frame::Incomplete { needed },
            Verdict::Later => Frame::Later,
            Verdict::Refused(_) => {
                self.closing_message(&Failure::new(
                    "ERR Protocol error: unauthenticated bulk length",
                ));
                Frame::Broken
            }
        }
    }

    /// Waits for the replies to all earlier commands, which belong to the former user.
    fn log_in(&mut self, user: &[u8], password: &[u8]) -> Option<Result<()>> {
        if self.only_receives() {
            // The command is refused in this state, like most others.
            return Some(Ok(()));
        }
        if self.transaction.is_open() {
            let text = "ERR Command not allowed inside a transaction";
            return Some(Err(Failure::of(text)));
        }
        self.login.is_next = self.replies.len() > 0;
        if self.login.is_next {
            return None;
        }
        let verdict = self.login.gate.log_in(user, password);
        if verdict == Verdict::Allowed {
            if !self.login.take_slot(&self.context, &self.client) {
                return Some(Err(Failure::of(FULL)));
            }
            self.follow_user();
        }
        self.login.outcome_of(verdict)
    }
}

impl<'a> Hello<'a> {
    fn parse(arguments: &'a [Bytes]) -> Result<Self> {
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
