//! Prints results as text or JSON. Texts that users chose are escaped, so that a terminal shows
//! them and does not obey them.

use comfy_table::{Table, presets};
use kelp_command::{Exit, Failure, terminal};
use serde::Serialize;

use crate::base::OutputFormat;

/// Prints `value` as one line of JSON, or else the text.
pub(crate) fn print(
    output: OutputFormat,
    value: &impl Serialize,
    text: impl FnOnce() -> String,
) -> Result<Exit, Failure> {
    match output {
        OutputFormat::Table => terminal::data(text().as_bytes())?,
        OutputFormat::Json | OutputFormat::Raw => print_json(value)?,
    }
    Ok(Exit::Done)
}

/// Prints `value` as one line of JSON.
pub(crate) fn print_json(value: &impl Serialize) -> Result<(), Failure> {
    terminal::line(serde_json::to_string(value).expect("numbers and texts always encode"))
}

/// Aligns the cells in columns.
pub(crate) fn table<const N: usize>(rows: impl IntoIterator<Item = [String; N]>) -> String {
    let mut table = Table::new();
    table.load_style(presets::NOTHING);
    for row in rows {
        table.add_row(row.map(|cell| printable(&cell)));
    }
    table.trim_fmt() + "\n"
}

/// Escapes control characters, and those that change the direction of text.
pub(crate) fn printable(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for letter in text.chars() {
        let sets_direction = matches!(letter, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
        if letter.is_control() || sets_direction {
            shown.extend(letter.escape_default());
        } else {
            shown.push(letter);
        }
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cell_cannot_control_the_terminal() {
        let text = table([["é\x1b[2J\n\u{9b}\u{202e}".to_owned()]]);
        assert_eq!(text.trim(), r"é\u{1b}[2J\n\u{9b}\u{202e}");
    }
}
