//! Histories in JSON Lines, raw and with their events renumbered.
//!
//! Without renumbering, the parser would reject every copied, moved or deleted line at once.

use kelp_history::History;

pub(super) fn run(bytes: &[u8]) {
    if let Ok(text) = std::str::from_utf8(bytes) {
        check(text);
        check(&crate::renumbered(text));
    }
}

fn check(text: &str) {
    let Ok(read) = crate::bounded(text.as_bytes(), || History::from_jsonl(text)) else {
        return;
    };
    let printed = read.to_jsonl();
    let again = History::from_jsonl(&printed).expect("what was printed is read");
    assert_eq!(again.calls(), read.calls());
    assert_eq!(again.marks(), read.marks());
    assert_eq!(again.notes(), read.notes());
    assert_eq!(again.to_jsonl(), printed);
}
