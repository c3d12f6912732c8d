//! Damages stored records and rows, then runs a command. The input chooses the command and the damage.

use bytes::Bytes;
use kelp_redis::layout::owner_of;
use kelp_redis::segments::Segments;
use kelp_redis::{Error, Request, Value};
use kelp_wire::RespVersion;

use crate::redis::{EXAMPLES, Server, commands};

pub(super) fn run(bytes: &[u8]) {
    let _ = (
        Value::decode(Bytes::copy_from_slice(bytes)),
        Segments::decode(Bytes::copy_from_slice(bytes)),
        owner_of(bytes),
    );
    let [flags, line, damage @ ..] = bytes else {
        return;
    };
    let mut server = Server::filled(flags & 2 != 0);
    for [row, at, byte] in damage.as_chunks().0 {
        if let Some(value) = server.store.rows.values_mut().nth(usize::from(*row)) {
            let mut changed = value.to_vec();
            match changed.get_mut(usize::from(*at)) {
                Some(old) => *old = *byte,
                None => changed.resize(usize::from(*byte), 0),
            }
            *value = changed.into();
        }
    }
    let line = EXAMPLES
        .split_inclusive('\n')
        .nth(u16::from_be_bytes([flags & 1, *line]).into());
    for command in commands(line.unwrap_or_default().as_bytes()) {
        let result = server.execute(&Request::command(command, RespVersion::V2));
        assert!(matches!(result, Ok(_) | Err(Error::Corrupt(_))));
    }
}
