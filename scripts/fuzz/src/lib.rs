//! The fuzz targets, with their memory bounds and input preparation.
//!
//! A target passes its input to a public decoder, which must not panic or allocate out of
//! proportion, and checks that the result round-trips. Checksums would stop the fuzzer early, so
//! file targets also try each input with them recomputed, and histories are renumbered.
//!
//! `cargo test` gives each target seeded mutations of its golden files. The program in the folder
//! `libfuzzer` runs the same targets guided by coverage.

#![expect(
    clippy::disallowed_methods,
    reason = "the seeds are files of the repository; no seam of Kelp stands around them"
)]

#[cfg(test)]
mod mutation;
pub mod redis;
mod seeds;
mod targets;

pub use seeds::Seeds;
pub use targets::{TARGETS, Target};

/// Memory that a decoder may hold for each byte of its input: the smallest sub-batch outcome is one
/// byte long and decodes to a few words, and a list may grow by doubling.
const BYTES_PER_INPUT_BYTE_MAX: usize = 128;

/// Fixed memory allowance of a decoder: error messages, first nodes of maps.
const BYTES_ALWAYS: usize = 4096;

/// Runs a decoder and checks how much memory it held at its peak.
pub fn bounded<T>(input: &[u8], decode: impl FnOnce() -> T) -> T {
    bounded_beyond(0, input, decode)
}

/// Like [`bounded`], for a decoder that holds `fixed_bytes` even without input.
pub fn bounded_beyond<T>(fixed_bytes: usize, input: &[u8], decode: impl FnOnce() -> T) -> T {
    let mut decoded = None;
    let used = allocation_counter::measure(|| decoded = Some(decode()));
    let bytes_max = fixed_bytes + BYTES_ALWAYS + BYTES_PER_INPUT_BYTE_MAX * input.len();
    assert!(
        usize::try_from(used.bytes_max).is_ok_and(|used| used <= bytes_max),
        "{} bytes of memory for {} bytes of input",
        used.bytes_max,
        input.len()
    );
    decoded.expect("measuring runs what it measures")
}

/// Runs a decoder that must not allocate.
pub fn unallocated<T>(decode: impl FnOnce() -> T) -> T {
    let mut decoded = None;
    let used = allocation_counter::measure(|| decoded = Some(decode()));
    assert_eq!(used.count_total, 0, "the decoder allocated");
    decoded.expect("measuring runs what it measures")
}

/// Splits input into parts with a big-endian u32 length prefix; ignores an incomplete last part.
pub fn parts(mut input: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let (length, rest) = input.split_first_chunk()?;
        let length = usize::try_from(u32::from_be_bytes(*length)).ok()?;
        let (part, rest) = rest.split_at_checked(length)?;
        input = rest;
        Some(part)
    })
}

/// Replaces the first line with the version header and renumbers the other lines by position.
pub fn renumbered(text: &str) -> String {
    const NUMBER: &str = "{\"i\":";
    let mut history = "{\"history\":1}\n".to_owned();
    for (place, line) in text.lines().skip(1).enumerate() {
        match line.strip_prefix(NUMBER) {
            Some(rest) => {
                let rest = rest.trim_start_matches(|digit: char| digit.is_ascii_digit());
                history.extend([NUMBER, &place.to_string(), rest]);
            }
            None => history.push_str(line),
        }
        history.push('\n');
    }
    history
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_in_proportion_passes() {
        assert_eq!(bounded(&[0; 10], || vec![1_u8; 100]).len(), 100);
        assert_eq!(unallocated(|| 1), 1);
    }

    #[test]
    #[should_panic(expected = "bytes of memory for 1 bytes of input")]
    fn memory_out_of_proportion_is_found() {
        bounded(&[0], || vec![1_u8; 1 << 20]);
    }

    #[test]
    #[should_panic(expected = "the decoder allocated")]
    fn an_allocation_is_found() {
        unallocated(|| vec![1_u8]);
    }

    #[test]
    fn parts_end_with_the_last_whole_one() {
        let input = [0, 0, 0, 1, 7, 0, 0, 0, 0, 0, 0, 0, 9, 1];
        let found: Vec<&[u8]> = parts(&input).collect();
        assert_eq!(found, [&[7][..], &[]]);
    }

    #[test]
    fn lines_get_the_numbers_of_their_places() {
        let text = "anything\n{\"i\":17,\"t\":1}\n{\"t\":2}\n{\"i\":}";
        let expected = "{\"history\":1}\n{\"i\":0,\"t\":1}\n{\"t\":2}\n{\"i\":2}\n";
        assert_eq!(renumbered(text), expected);
        assert_eq!(renumbered(""), "{\"history\":1}\n");
    }
}
