//! The frame of the objects: magic, version, body and CRC-32.

const CHECK_BYTES: usize = 4;

/// Starts an object. Its body follows, and then `finish`.
pub(crate) fn begin(magic: [u8; 4], version: u16) -> Vec<u8> {
    [&magic[..], &version.to_le_bytes()].concat()
}

pub(crate) fn finish(mut bytes: Vec<u8>) -> Vec<u8> {
    let check = crc32fast::hash(&bytes);
    bytes.extend(check.to_le_bytes());
    bytes
}

/// The version and the body, or what is wrong with the frame.
pub(crate) fn open(
    bytes: &[u8],
    magic: [u8; 4],
    newest: u16,
) -> Result<(u16, &[u8]), &'static str> {
    let parts = bytes.split_last_chunk::<CHECK_BYTES>();
    let (checked, check) = parts.ok_or("it is too short")?;
    if crc32fast::hash(checked) != u32::from_le_bytes(*check) {
        return Err("its checksum is wrong");
    }
    let rest = checked
        .strip_prefix(&magic)
        .ok_or("it is of another kind")?;
    let (version, body) = rest.split_first_chunk().ok_or("it is too short")?;
    match u16::from_le_bytes(*version) {
        version if (1..=newest).contains(&version) => Ok((version, body)),
        _ => Err("it has a newer format: install a newer kelp"),
    }
}

/// The same bytes with a correct checksum, so that fuzzing reaches the body.
pub(crate) fn renew_checksum(bytes: &[u8]) -> Vec<u8> {
    finish(bytes[..bytes.len().saturating_sub(CHECK_BYTES)].to_vec())
}
