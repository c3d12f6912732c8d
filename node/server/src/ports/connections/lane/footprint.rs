//! The keys that a request accesses, for ordering the requests of a connection.

use std::hash::{DefaultHasher, Hash, Hasher};

use kelp_state::OperationRef;

/// The keys of one request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Footprint {
    /// One key, by its hash. A collision only causes an unnecessary wait.
    Key(u64),
    /// Any keys.
    Everything,
}

impl Footprint {
    pub(crate) fn of_key(database: u8, key: &[u8]) -> Self {
        let mut hasher = DefaultHasher::new();
        (database, key).hash(&mut hasher);
        Self::Key(hasher.finish())
    }

    pub(crate) fn of_operation(database: u8, operation: &OperationRef<'_>) -> Self {
        match operation {
            OperationRef::Put { key, .. }
            | OperationRef::Delete { key }
            | OperationRef::CompareAndSwap { key, .. }
            | OperationRef::Increment { key, .. }
            | OperationRef::Expire { key, .. }
            | OperationRef::Append { key, .. }
            | OperationRef::Get { key } => Self::of_key(database, key),
            _ => Self::Everything,
        }
    }

    /// Whether the order of the two requests can be seen in their replies.
    pub(crate) fn overlaps(self, other: Self) -> bool {
        match (self, other) {
            (Self::Key(one), Self::Key(another)) => one == another,
            _ => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Footprint;

    #[test]
    fn a_key_overlaps_with_itself_and_with_everything() {
        let key = Footprint::of_key(0, b"a");
        assert!(key.overlaps(Footprint::of_key(0, b"a")));
        assert!(key.overlaps(Footprint::Everything));
        assert!(Footprint::Everything.overlaps(key));
        assert!(!key.overlaps(Footprint::of_key(0, b"b")));
        assert!(!key.overlaps(Footprint::of_key(1, b"a")));
    }
}
