//! The CRC-64 of RDB files and DUMP payloads: Jones' polynomial, reflected, starting at zero.

const POLYNOMIAL: u64 = 0xAD93_D235_94C9_35A9_u64.reverse_bits();

/// Table `n` has the checksum of each byte that is followed by `n` zeros.
static TABLES: [[u64; 256]; 8] = {
    let mut tables = [[0; 256]; 8];
    let mut byte = 0;
    while byte < 256 {
        let (mut sum, mut bit) = (byte as u64, 0);
        while bit < 64 {
            sum = (sum >> 1) ^ ((sum & 1) * POLYNOMIAL);
            tables[bit / 8][byte] = sum;
            bit += 1;
        }
        byte += 1;
    }
    tables
};

/// Continues the checksum `sum` over `bytes`.
pub(super) fn crc64(mut sum: u64, bytes: &[u8]) -> u64 {
    let (words, rest) = bytes.as_chunks();
    for word in words {
        let word = (sum ^ u64::from_le_bytes(*word)).to_be_bytes();
        let of = |at: usize| TABLES[at][word[at] as usize];
        sum = of(0) ^ of(1) ^ of(2) ^ of(3) ^ of(4) ^ of(5) ^ of(6) ^ of(7);
    }
    for byte in rest {
        sum = TABLES[0][usize::from(sum.to_le_bytes()[0] ^ byte)] ^ (sum >> 8);
    }
    sum
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_give_the_published_check_value() {
        for at in 0..9 {
            let (first, second) = b"123456789".split_at(at);
            assert_eq!(crc64(crc64(0, first), second), 0xE9C6_D914_C4B8_D9CA);
        }
    }
}
