//! Checks the quotes of a row. `csv-core` accepts any, and then returns other text than was meant.

/// Follows the raw bytes of one row.
#[derive(Default)]
pub(super) struct Quoting {
    field: Field,
    previous: u8,
    is_odd: bool,
    has_text_after_quote: bool,
    /// Whether a quote follows a backslash, as in the files of Spark and MySQL.
    pub(super) has_escaped_quote: bool,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Field {
    #[default]
    Start,
    Bare,
    Open,
    /// After a quote that ends the field, unless a second one follows.
    Closed,
}

impl Quoting {
    /// Takes bytes of the current field, with the one that ends it.
    pub(super) fn take(&mut self, bytes: &[u8], delimiter: u8) {
        for &byte in bytes {
            let is_quote = byte == b'"';
            self.is_odd ^= is_quote;
            self.has_escaped_quote |= is_quote && self.previous == b'\\';
            self.previous = byte;
            self.field = match self.field {
                Field::Start | Field::Closed if is_quote => Field::Open,
                Field::Open if is_quote => Field::Closed,
                Field::Start => Field::Bare,
                Field::Closed if ![delimiter, b'\r', b'\n'].contains(&byte) => {
                    self.has_text_after_quote = true;
                    Field::Bare
                }
                same => same,
            };
        }
    }

    /// Ends a field. Returns whether it was in quotes.
    pub(super) fn end_field(&mut self, is_last: bool) -> Result<bool, &'static str> {
        let field = std::mem::take(&mut self.field);
        if self.has_text_after_quote {
            return Err("text follows a closing quote");
        }
        if field == Field::Open || (is_last && self.is_odd) {
            return Err("a double quote without another: is a value not closed?");
        }
        Ok(field == Field::Closed)
    }
}
