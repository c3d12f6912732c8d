//! Verifies scans at a few nanoseconds per entry, whatever their order.

/// The count and a checksum of a set of entries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    pub count: u64,
    checksum: u64,
}

impl Tally {
    /// The tally of all entries, or their first error.
    pub fn of<K: AsRef<[u8]>, V: AsRef<[u8]>, E>(
        entries: impl IntoIterator<Item = Result<(K, V), E>>,
    ) -> Result<Self, E> {
        let mut tally = Self::default();
        for entry in entries {
            let (key, value) = entry?;
            tally.add(key.as_ref(), value.as_ref());
        }
        Ok(tally)
    }

    /// Adds an entry. It reads every byte, so an engine that only lends memory pays for it too.
    #[inline]
    pub fn add(&mut self, key: &[u8], value: &[u8]) {
        self.count += 1;
        // Mixing ties the value to its key, so that exchanged values change the sum.
        let entry = mix(mix(sum(key)) ^ sum(value));
        self.checksum = self.checksum.wrapping_add(entry);
    }
}

/// The sum of the length and all words.
#[inline]
fn sum(bytes: &[u8]) -> u64 {
    let (words, rest) = bytes.as_chunks();
    let words = words.iter().map(|word| u64::from_le_bytes(*word));
    let rest = rest.iter().copied().map(u64::from);
    words
        .chain(rest)
        .fold(bytes.len() as u64, u64::wrapping_add)
}

#[inline]
const fn mix(word: u64) -> u64 {
    let product = word as u128 * 0x9E37_79B9_7F4A_7C15;
    (product >> 64) as u64 ^ product as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tally(entries: &[(&str, &str)]) -> Tally {
        Tally::of(entries.iter().copied().map(Ok::<_, ()>)).unwrap()
    }

    #[test]
    fn order_does_not_matter_and_content_does() {
        let (one, two) = (("key-0001", "first value"), ("key-0002", "other value"));
        assert_eq!(tally(&[one, two]), tally(&[two, one]));
        for wrong in [
            &[one][..],
            &[one, one],
            &[one, two, two],
            &[(one.0, two.1), (two.0, one.1)],
            &[one, ("key-0003", two.1)],
            &[one, (two.0, "other valuE")],
            &[one, (two.0, "other value\0")],
        ] {
            assert_ne!(tally(wrong), tally(&[one, two]), "{wrong:?}");
        }
    }
}
