//! Histories in JSON Lines, raw and with their events renumbered.
//!
//! Without renumbering, the parser would reject every copied, moved or deleted line at once.

#![no_main]

use kelp_history::History;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    if let Ok(text) = std::str::from_utf8(bytes) {
        check(text);
        check(&kelp_fuzz::renumbered(text));
    }
});

fn check(text: &str) {
    let Ok(read) = kelp_fuzz::bounded(text.as_bytes(), || History::from_jsonl(text)) else {
        return;
    };
    let printed = read.to_jsonl();
    let again = History::from_jsonl(&printed).expect("what was printed is read");
    assert_eq!(again.calls(), read.calls());
    assert_eq!(again.marks(), read.marks());
    assert_eq!(again.to_jsonl(), printed);
}
