//! The CRC-64 of RDB files and DUMP payloads: Jones' polynomial, reflected, starting at zero.

const POLYNOMIAL: u64 = 0xAD93_D235_94C9_35A9_u64.reverse_bits();

static TABLE: [u64; 256] = {
    let mut table = [0; 256];
    let mut byte = 0;
    while byte < table.len() {
        let (mut sum, mut bit) = (byte as u64, 0);
        while bit < 8 {
            sum = (sum >> 1) ^ ((sum & 1) * POLYNOMIAL);
            bit += 1;
        }
        table[byte] = sum;
        byte += 1;
    }
    table
};

/// Continues the checksum `sum` over `bytes`.
pub(super) fn crc64(mut sum: u64, bytes: &[u8]) -> u64 {
    for byte in bytes {
        sum = TABLE[usize::from(sum.to_le_bytes()[0] ^ byte)] ^ (sum >> 8);
    }
    sum
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_give_the_published_check_value() {
        assert_eq!(crc64(crc64(0, b"1234"), b"56789"), 0xE9C6_D914_C4B8_D9CA);
    }
}
