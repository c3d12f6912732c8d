//! A command that is encoded once. Each copy gets new numbers and values, which costs little: the
//! load shares the cores with the servers.

use std::ops::Range;

use super::loads;
use crate::resp;

/// The digits of each number, with leading zeros.
const NUMBER_BYTES: usize = 12;
/// They hold the places of numbers and values. No line has them for another purpose.
const NUMBER_MARK: &str = "#";
const VALUE_MARK: &str = "@";

pub(super) struct Template {
    encoded: Vec<u8>,
    numbers: Vec<Range<usize>>,
    values: Vec<Range<usize>>,
}

impl Template {
    /// `line` is written as in [`loads`].
    pub(super) fn new(line: &str, value_bytes: usize) -> Self {
        let widen = |word| match word {
            "VALUE" => VALUE_MARK.repeat(value_bytes),
            word => word.replace(NUMBER_MARK, &NUMBER_MARK.repeat(NUMBER_BYTES)),
        };
        let words: Vec<_> = loads::words(line).into_iter().map(widen).collect();
        let mut encoded = Vec::new();
        resp::encode(&words, &mut encoded);
        let text = String::from_utf8_lossy(&encoded);
        let places = |mark: &str, bytes: usize| {
            let marks = mark.repeat(bytes);
            let found = text.match_indices(&marks);
            found.map(|(start, _)| start..start + bytes).collect()
        };
        Self {
            numbers: places(NUMBER_MARK, NUMBER_BYTES),
            values: places(VALUE_MARK, value_bytes),
            encoded,
        }
    }

    /// Appends a copy to `out`. `number` gives each number, and `value` writes each value.
    pub(super) fn append(
        &self,
        out: &mut Vec<u8>,
        number: impl Fn() -> u64,
        value: impl Fn(&mut [u8]),
    ) {
        let start = out.len();
        out.extend_from_slice(&self.encoded);
        let command = &mut out[start..];
        for place in &self.numbers {
            let mut rest = number();
            for digit in command[place.clone()].iter_mut().rev() {
                *digit = b'0' + (rest % 10) as u8;
                rest /= 10;
            }
        }
        for place in &self.values {
            value(&mut command[place.clone()]);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[test]
    fn each_number_and_value_is_replaced() {
        let (last, mut out) = (Cell::new(40), b"before".to_vec());
        let number = || last.replace(last.get() + 1);
        Template::new("HSET h:# # VALUE", 3).append(&mut out, number, |value| value.fill(b'v'));
        let mut expected = b"before".to_vec();
        resp::encode(
            &["HSET", "h:000000000040", "000000000041", "vvv"],
            &mut expected,
        );
        assert_eq!(out, expected);
    }
}
