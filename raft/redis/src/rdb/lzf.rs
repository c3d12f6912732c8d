//! LZF decompression. Kelp never writes it.

/// Decompresses `input`; `None` unless it is well-formed and has exactly `length` bytes.
pub(super) fn decompress(mut input: &[u8], length: usize) -> Option<Vec<u8>> {
    let mut out = Vec::new();
    while let Some(control) = input.split_off_first() {
        let (mut run, low) = (usize::from(control >> 5), usize::from(control & 0x1F));
        if run == 0 {
            out.extend_from_slice(input.split_off(..=low)?);
        } else {
            if run == 7 {
                run += usize::from(*input.split_off_first()?);
            }
            let distance = (low << 8) + usize::from(*input.split_off_first()?) + 1;
            let (start, end) = (out.len().checked_sub(distance)?, out.len() + run + 2);
            // A run may overlap the bytes that it produces.
            while out.len() < end {
                out.extend_from_within(start..out.len().min(start + end - out.len()));
            }
        }
        if out.len() > length {
            return None;
        }
    }
    (out.len() == length).then_some(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_repeat_earlier_output_and_stay_within_it() {
        assert_eq!(
            decompress(b"\x01ab\xE0\x00\x01", 11).unwrap(),
            b"abababababa"
        );
        assert_eq!(decompress(b"\x01ab\xE0\x00\x01", 10), None);
        assert_eq!(decompress(b"\x01ab\xE0\x00\x01", 12), None);
        assert_eq!(decompress(b"\x01ab\xE0\x00\x02", 11), None);
    }
}
