//! Reads the input as an RDB file, and with a valid checksum as a payload of RESTORE.

use bytes::Bytes;
use kelp_redis::rdb::{RdbError, RdbFile, Section, seal};

use crate::redis::Server;

pub(super) fn run(bytes: &[u8]) {
    let _ = read_file(bytes);
    let mut server = Server::filled(bytes.len().is_multiple_of(2));
    let payload = seal(bytes.to_vec());
    for line in [
        "restore d 0 PAYLOAD",
        "dump d",
        "xinfo stream d full",
        "zpopmin d",
        "del d",
        "function restore PAYLOAD",
    ] {
        let arguments = line.split(' ').map(|word| match word {
            "PAYLOAD" => payload.clone(),
            _ => Bytes::from(word),
        });
        server.call(arguments.collect());
    }
    server.assert_no_orphans();
}

fn read_file(bytes: &[u8]) -> Result<(), RdbError> {
    let mut file = RdbFile::open(bytes)?;
    while let Some(section) = file.next_section()? {
        if let Section::Key { format, .. } = section {
            file.decoder().value::<RdbError>(format, &mut |_| Ok(()))?;
        }
    }
    Ok(())
}
