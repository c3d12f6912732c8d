//! `string.format`, with the conversions of C's `printf`.

use crate::{Result, Vm, number, truncate};

const FLAGS: &[u8] = b"-+ #0";
const CONVERSION_STEPS: usize = 16;
/// Lua 5.1 copies a string of this length as it is. A shorter one ends at its first zero byte.
const VERBATIM_BYTES_MIN: usize = 100;

pub(super) fn format(vm: &mut Vm<'_>) -> Result {
    let template = vm.text_argument(1)?;
    vm.charge(template.len() / 8)?;
    let (mut rest, mut position, mut output) = (&*template, 1, Vec::new());
    while let Some(percent) = rest.iter().position(|byte| *byte == b'%') {
        vm.append(&mut output, &rest[..percent])?;
        rest = &rest[percent + 1..];
        if let [b'%', tail @ ..] = rest {
            output.push(b'%');
            rest = tail;
            continue;
        }
        position += 1;
        vm.require(position <= vm.arguments().len(), position, "no value")?;
        vm.charge(CONVERSION_STEPS)?;
        let conversion = Conversion::parse(&mut rest).map_err(|message| vm.error(message))?;
        let text = conversion.apply(vm, position)?;
        vm.append(&mut output, &text)?;
    }
    vm.append(&mut output, rest)?;
    vm.push_string(output)
}

struct Conversion<'a> {
    flags: &'a [u8],
    width: usize,
    precision: Option<usize>,
    letter: Option<u8>,
}

impl<'a> Conversion<'a> {
    fn parse(rest: &mut &'a [u8]) -> std::result::Result<Self, &'static str> {
        let flags = take_while(rest, |byte| FLAGS.contains(byte));
        if flags.len() > FLAGS.len() {
            return Err("invalid format (repeated flags)");
        }
        let number = |rest: &mut &[u8]| match take_while(rest, u8::is_ascii_digit) {
            [_, _, _, ..] => Err("invalid format (width or precision too long)"),
            digits => Ok(digits
                .iter()
                .fold(0, |sum, digit| sum * 10 + usize::from(digit - b'0'))),
        };
        let width = number(rest)?;
        let mut precision = None;
        if let [b'.', tail @ ..] = *rest {
            *rest = tail;
            precision = Some(number(rest)?);
        }
        Ok(Self {
            flags,
            width,
            precision,
            letter: rest.split_off_first().copied(),
        })
    }

    fn apply(&self, vm: &mut Vm<'_>, position: usize) -> Result<Vec<u8>> {
        let mut text = match self.letter {
            Some(b'c') => {
                until_zero(&self.pad("", &[vm.integer_argument(position)? as u8], false)).to_vec()
            }
            Some(b'd' | b'i' | b'u' | b'o' | b'x' | b'X') => {
                self.integer(vm.number_argument(position)?)
            }
            Some(b'e' | b'E' | b'f' | b'g' | b'G') => {
                let number = vm.number_argument(position)?;
                // Exact digits need arithmetic on as many bits as the exponent says.
                let bits = libm::frexp(number).1.unsigned_abs() as usize;
                vm.charge(20 + 3 * bits + 4 * self.precision.unwrap_or(0))?;
                self.float(number)
            }
            Some(b'q') => quote(vm, position)?,
            Some(b's') => {
                let text = vm.text_argument(position)?;
                if self.precision.is_none() && text.len() >= VERBATIM_BYTES_MIN {
                    return Ok(text.to_vec());
                }
                let length = text.len().min(self.precision.unwrap_or(usize::MAX));
                self.pad("", until_zero(&text[..length]), false)
            }
            other => {
                return Err(
                    vm.error([b"invalid option '%", other.as_slice(), b"' to 'format'"].concat())
                );
            }
        };
        if matches!(self.letter, Some(b'X' | b'E' | b'G')) {
            text.make_ascii_uppercase();
        }
        Ok(text)
    }

    fn has(&self, flag: u8) -> bool {
        self.flags.contains(&flag)
    }

    fn sign(&self, negative: bool) -> &'static str {
        if negative {
            "-"
        } else if self.has(b'+') {
            "+"
        } else if self.has(b' ') {
            " "
        } else {
            ""
        }
    }

    fn integer(&self, number: f64) -> Vec<u8> {
        let (signed, unsigned) = (truncate(number), number::to_unsigned(number));
        let (prefix, digits) = match self.letter {
            Some(b'd' | b'i') => (self.sign(signed < 0), signed.unsigned_abs().to_string()),
            Some(b'u') => ("", unsigned.to_string()),
            Some(b'o') => ("", format!("{unsigned:o}")),
            _ if self.has(b'#') && unsigned != 0 => ("0x", format!("{unsigned:x}")),
            _ => ("", format!("{unsigned:x}")),
        };
        let digits = digits.trim_start_matches('0');
        let mut length = self.precision.unwrap_or(1);
        if self.letter == Some(b'o') && self.has(b'#') {
            length = length.max(digits.len() + 1);
        }
        let digits = format!("{digits:0>length$}");
        self.pad(prefix, digits.as_bytes(), self.precision.is_none())
    }

    fn float(&self, number: f64) -> Vec<u8> {
        let precision = self.precision.unwrap_or(6);
        let mut digits = match self.letter {
            Some(b'f') => number::fixed(number.abs(), precision),
            Some(b'e' | b'E') => number::scientific(number.abs(), precision),
            _ => number::general(number.abs(), precision, self.has(b'#')),
        };
        if self.has(b'#') && number.is_finite() && !digits.contains('.') {
            digits.insert(digits.find('e').unwrap_or(digits.len()), '.');
        }
        let sign = self.sign(!number.is_nan() && number.is_sign_negative());
        self.pad(sign, digits.as_bytes(), number.is_finite())
    }

    fn pad(&self, prefix: &str, body: &[u8], allows_zeros: bool) -> Vec<u8> {
        let prefix = prefix.as_bytes();
        let fill = |byte| vec![byte; self.width.saturating_sub(prefix.len() + body.len())];
        if self.has(b'-') {
            [prefix, body, &fill(b' ')].concat()
        } else if self.has(b'0') && allows_zeros {
            [prefix, &fill(b'0'), body].concat()
        } else {
            [&fill(b' '), prefix, body].concat()
        }
    }
}

fn quote(vm: &mut Vm<'_>, position: usize) -> Result<Vec<u8>> {
    let mut quoted = vec![b'"'];
    for &byte in vm.text_argument(position)?.iter() {
        match byte {
            b'"' | b'\\' | b'\n' => vm.append(&mut quoted, &[b'\\', byte]),
            b'\r' => vm.append(&mut quoted, b"\\r"),
            0 => vm.append(&mut quoted, b"\\000"),
            _ => vm.append(&mut quoted, &[byte]),
        }?;
    }
    quoted.push(b'"');
    Ok(quoted)
}

/// The part of `text` that a C function would see.
pub(super) fn until_zero(mut text: &[u8]) -> &[u8] {
    take_while(&mut text, |byte| *byte != 0)
}

pub(super) fn take_while<'a>(rest: &mut &'a [u8], accept: impl Fn(&u8) -> bool) -> &'a [u8] {
    let taken;
    (taken, *rest) = rest.split_at(rest.iter().take_while(|byte| accept(byte)).count());
    taken
}
