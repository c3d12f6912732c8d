//! Compares bytes with the golden files in `testdata/v1` of the tested crate, which pin the formats.
//!
//! Setting `KELP_UPDATE_GOLDEN` writes the files instead; their change is then reviewed like code.

use std::path::Path;

/// Checks that `bytes` are exactly those of the golden file `name`.
pub fn check(name: &str, bytes: &[u8]) {
    assert_eq!(
        read(name, bytes),
        bytes,
        "{name} differs from its golden file"
    );
}

/// Prefixes each part with its length, so that a file shows the boundaries.
pub fn join(parts: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Vec<u8> {
    let mut joined = Vec::new();
    for part in parts {
        let length = u32::try_from(part.as_ref().len()).expect("a part is small");
        joined.extend_from_slice(&length.to_be_bytes());
        joined.extend_from_slice(part.as_ref());
    }
    joined
}

/// Like `check`, and shows only the first line that differs.
pub fn check_text(name: &str, text: &str) {
    let golden = String::from_utf8(read(name, text.as_bytes())).expect("the golden file is text");
    for (number, (golden, line)) in (1..).zip(golden.lines().zip(text.lines())) {
        assert_eq!(golden, line, "line {number} of {name} differs");
    }
    assert_eq!(golden.len(), text.len(), "{name} has another length");
}

#[expect(
    clippy::disallowed_methods,
    reason = "golden files are read by tests, outside every seam"
)]
fn read(name: &str, bytes: &[u8]) -> Vec<u8> {
    // Cargo runs the tests of a crate in its folder.
    let path = Path::new("testdata/v1").join(name);
    if std::env::var_os("KELP_UPDATE_GOLDEN").is_some() {
        std::fs::write(&path, bytes).expect("the golden file can be written");
    }
    std::fs::read(&path).expect("the golden file exists")
}
