//! Numbers of the files of a database, never reused: one counter for the write-ahead log, another
//! for tables, stores and manifests.

use std::fmt;

/// Beyond any count of files; a name with a higher number is not ours.
const NUMBER_MAX: u64 = 1 << 62;

/// The number of a file; 0 is no file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FileNumber(u64);

impl FileNumber {
    pub(crate) const fn new(number: u64) -> Self {
        Self(number)
    }

    pub(crate) const fn get(self) -> u64 {
        self.0
    }

    pub(crate) fn next(self) -> Self {
        Self(self.0.checked_add(1).expect("no database makes 2^64 files"))
    }

    pub(crate) fn wal_name(self) -> String {
        format!("{:06}.wal", self.0)
    }

    pub(crate) fn sstable_name(self) -> String {
        format!("{:06}.sst", self.0)
    }

    pub(crate) fn store_name(self) -> String {
        format!("{:06}.store", self.0)
    }

    pub(crate) fn manifest_name(self) -> String {
        format!("MANIFEST-{:06}", self.0)
    }

    /// The number, if it is in the valid range.
    pub(crate) fn from_encoded(number: u64) -> Option<Self> {
        (number != 0 && number <= NUMBER_MAX).then_some(Self(number))
    }

    pub(crate) fn from_wal_name(name: &str) -> Option<Self> {
        Self::from_digits(name.strip_suffix(".wal")?).filter(|number| number.wal_name() == name)
    }

    pub(crate) fn from_sstable_name(name: &str) -> Option<Self> {
        Self::from_digits(name.strip_suffix(".sst")?).filter(|number| number.sstable_name() == name)
    }

    pub(crate) fn from_store_name(name: &str) -> Option<Self> {
        Self::from_digits(name.strip_suffix(".store")?).filter(|number| number.store_name() == name)
    }

    /// The number of a table or a store.
    pub(crate) fn from_data_name(name: &str) -> Option<Self> {
        Self::from_sstable_name(name).or_else(|| Self::from_store_name(name))
    }

    pub(crate) fn from_manifest_name(name: &str) -> Option<Self> {
        Self::from_digits(name.strip_prefix("MANIFEST-")?)
            .filter(|number| number.manifest_name() == name)
    }

    fn from_digits(digits: &str) -> Option<Self> {
        Self::from_encoded(digits.parse().ok()?)
    }
}

impl fmt::Display for FileNumber {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(formatter)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_give_their_number_back() {
        for number in [1, 42, 999_999, 1_000_000, NUMBER_MAX] {
            let number = FileNumber::new(number);
            assert_eq!(FileNumber::from_wal_name(&number.wal_name()), Some(number));
            let (table, manifest) = (number.sstable_name(), number.manifest_name());
            assert_eq!(FileNumber::from_sstable_name(&table), Some(number));
            assert_eq!(FileNumber::from_manifest_name(&manifest), Some(number));
        }
        for name in [
            "000000.wal",
            "1.wal",
            "0000001.wal",
            "000001.sst",
            ".wal",
            "+00001.wal",
            "18446744073709551615.wal",
        ] {
            assert_eq!(FileNumber::from_wal_name(name), None, "{name}");
        }
    }
}
