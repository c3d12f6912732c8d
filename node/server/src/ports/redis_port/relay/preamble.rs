//! The command that begins each round of a relayed session. Format: docs/formats/relay.md.
//!
//! Unlike SELECT and MULTI it cannot be refused, after which the next commands would run wrongly.

use std::time::Duration;

use bytes::{Buf, BufMut, BytesMut};
use kelp_state::CommandIdentity;
use kelp_wire::{RespEncoder, RespVersion};

use crate::ports::redis_port::execute::Call;
use crate::ports::relay::{number_bytes, take_number};

pub(crate) const NAME: &[u8] = b"kelp.relayed";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Preamble {
    pub(crate) database: u8,
    pub(crate) version: RespVersion,
    pub(crate) is_transaction: bool,
    pub(crate) is_no_touch: bool,
    /// Whether the reply to a numbered pop may come in a pair, behind its revision.
    pub(super) wants_revisions: bool,
    /// That of the first command. Each further one has the next, and a transaction has only one.
    number: Option<CommandIdentity>,
    /// How long a blocking command has waited on other nodes.
    waited: Duration,
}

/// The numbers of the round that a session serves.
#[derive(Clone, Copy)]
pub(crate) struct Numbers {
    first: CommandIdentity,
    /// `None` in a transaction.
    first_slot: Option<u64>,
    /// The slot of the newest command.
    pub(crate) slot: u64,
    pub(crate) waited: Duration,
    pub(crate) wants_revisions: bool,
}

impl Preamble {
    pub(super) fn of(
        first: &Call,
        number: Option<CommandIdentity>,
        waited: Duration,
        is_no_touch: bool,
    ) -> Self {
        Self {
            database: first.database,
            version: first.request.version,
            is_transaction: first.request.is_transaction,
            is_no_touch,
            wants_revisions: false,
            number,
            waited,
        }
    }

    pub(super) fn encode(&self) -> BytesMut {
        let mut out = BytesMut::new();
        let mut encoder = RespEncoder::new(&mut out, RespVersion::V2);
        encoder.array(2);
        encoder.bulk(NAME);
        encoder.bulk(&self.argument());
        out
    }

    pub(crate) fn decode(argument: &[u8]) -> Option<Self> {
        let (&[database, is_v3, flags], mut rest) = argument.split_first_chunk()?;
        let (number, millis) = match rest {
            [] => (None, 0),
            _ => (Some(take_number(&mut rest)?), rest.try_get_u64().ok()?),
        };
        Some(Self {
            database,
            version: if is_v3 == 1 {
                RespVersion::V3
            } else {
                RespVersion::V2
            },
            is_transaction: flags & 1 != 0,
            is_no_touch: flags & 2 != 0,
            wants_revisions: flags & 4 != 0,
            number,
            waited: Duration::from_millis(millis),
        })
    }

    /// The first command gets this slot.
    pub(crate) fn numbers(&self, slot: u64) -> Option<Numbers> {
        Some(Numbers {
            first: self.number?,
            first_slot: (!self.is_transaction).then_some(slot),
            slot,
            waited: self.waited,
            wants_revisions: self.wants_revisions,
        })
    }

    fn argument(&self) -> Vec<u8> {
        let mut out = vec![
            self.database,
            (self.version == RespVersion::V3).into(),
            u8::from(self.is_transaction)
                | u8::from(self.is_no_touch) << 1
                | u8::from(self.wants_revisions) << 2,
        ];
        if let Some(number) = self.number {
            out.extend(number_bytes(number));
            out.put_u64(self.waited.as_millis().try_into().unwrap_or(u64::MAX));
        }
        out
    }
}

impl Numbers {
    pub(crate) fn of(&self, slot: u64) -> CommandIdentity {
        let offset = self.first_slot.map_or(0, |first| slot - first);
        CommandIdentity {
            sequence: self.first.sequence.saturating_add(offset),
            ..self.first
        }
    }
}

#[cfg(test)]
mod tests {
    use kelp_state::SessionId;

    use super::*;

    #[test]
    fn both_forms_round_trip_and_keep_their_bytes() {
        let plain = Preamble::decode(&[3, 1, 0]).unwrap();
        assert_eq!(
            plain.encode(),
            "*2\r\n$12\r\nkelp.relayed\r\n$3\r\n\x03\x01\0\r\n"
        );
        let number = Some(CommandIdentity {
            session: SessionId::new(7),
            sequence: 5,
            floor: 4,
        });
        let numbered = Preamble {
            number,
            waited: Duration::from_millis(9),
            ..plain
        };
        let bytes = numbered.argument();
        assert_eq!(bytes[3..], [7, 5, 4, 9].map(u64::to_be_bytes).concat());
        assert_eq!(Preamble::decode(&bytes), Some(numbered));
        assert!((4..bytes.len()).all(|end| Preamble::decode(&bytes[..end]).is_none()));
        assert_eq!(numbered.numbers(10).unwrap().of(12).sequence, 7);
        let of_pop = Preamble {
            wants_revisions: true,
            ..numbered
        };
        assert_eq!(of_pop.argument()[2], 4);
        assert_eq!(Preamble::decode(&of_pop.argument()), Some(of_pop));
    }
}
