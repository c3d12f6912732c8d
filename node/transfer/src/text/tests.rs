//! The same text in every encoding and compression format.

use std::io::Write as _;

use encoding_rs::{UTF_16BE, UTF_16LE, WINDOWS_1252};
use proptest::prelude::*;

use super::*;

fn opened(bytes: &[u8], named: Option<&'static Encoding>) -> io::Result<String> {
    // Three bytes at once, as a slow pipe gives them.
    let input = BufReader::with_capacity(3, Cursor::new(bytes.to_vec()));
    let mut text = String::new();
    Text::open(Box::new(input), named)?
        .input
        .read_to_string(&mut text)?;
    Ok(text)
}

fn utf16(text: &str, bytes: impl Fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(bytes).collect()
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut packer = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    packer.write_all(bytes).unwrap();
    packer.finish().unwrap()
}

fn zstd(bytes: &[u8]) -> Vec<u8> {
    let mut packer = zstd::Encoder::new(Vec::new(), 1).unwrap();
    packer.include_checksum(true).unwrap();
    packer.write_all(bytes).unwrap();
    packer.finish().unwrap()
}

const TEXT: &str = "gr\u{fc}n\t\u{1f33f}\nschl\u{fc}ssel\t\u{5024}\n";

#[test]
fn every_wrapping_of_a_text_gives_the_text() {
    let little = utf16(TEXT, u16::to_le_bytes);
    let big = utf16(TEXT, u16::to_be_bytes);
    let two = [
        zstd(b"gr"),
        b"\x50\x2a\x4d\x18\x02\0\0\0xx".to_vec(),
        zstd(&TEXT.as_bytes()[2..]),
    ];
    for (what, bytes) in [
        ("as it is", TEXT.as_bytes().to_vec()),
        ("gzip", gzip(TEXT.as_bytes())),
        (
            "gzip in two members",
            [gzip(b"gr"), gzip(&TEXT.as_bytes()[2..])].concat(),
        ),
        ("zstd in two frames and one to skip", two.concat()),
        (
            "zstd after a frame to skip",
            [&two[1][..], &zstd(TEXT.as_bytes())].concat(),
        ),
        (
            "zstd of Valkey",
            [b"VCS\x01\x02\0\x01", &zstd(TEXT.as_bytes())[..]].concat(),
        ),
    ] {
        assert_eq!(opened(&bytes, None).unwrap(), TEXT, "{what}");
    }
    for marked in [
        [b"\xff\xfe", &little[..]].concat(),
        [b"\xfe\xff", &big[..]].concat(),
        gzip(&[b"\xff\xfe", &little[..]].concat()),
    ] {
        let text = opened(&marked, None).unwrap();
        assert_eq!(without_bom(text.as_bytes()), TEXT.as_bytes());
    }
}

#[test]
fn a_zero_byte_in_the_first_line_needs_a_named_encoding() {
    for text in ["a\0b\tvalue\nc\td\n", "k\tv\0\n"] {
        assert!(opened(text.as_bytes(), None).is_err());
        assert_eq!(opened(text.as_bytes(), Some(UTF_8)).unwrap(), text);
    }
    let later = "a\t1\nb\t\0\n";
    assert_eq!(opened(later.as_bytes(), None).unwrap(), later);
}

#[test]
fn a_named_encoding_wins() {
    let text = opened(b"gr\xfcn\t1\n", Some(WINDOWS_1252)).unwrap();
    assert_eq!(text, "gr\u{fc}n\t1\n");
    for (encoding, bytes) in [(UTF_16LE, b"a\0"), (UTF_16BE, b"\0a")] {
        assert_eq!(opened(bytes, Some(encoding)).unwrap(), "a");
    }
}

#[test]
fn what_is_no_text_is_refused_with_the_cause() {
    let marked = utf16("\u{feff}a\tb\nc\td\n", u16::to_le_bytes);
    let mut torn = gzip(TEXT.as_bytes());
    torn.truncate(torn.len() - 3);
    let packed = zstd(&[b'a'; 1000]);
    let mut damaged = packed.clone();
    *damaged.last_mut().unwrap() ^= 1;
    for (bytes, cause) in [
        (&b"PK\x03\x04\x14\0"[..], "workbook"),
        (b"\xfd7zXZ\0\0", "unpack"),
        (b"\xff\xfe\0\0a\0\0\0", "save other text as UTF-8"),
        (&utf16("a\tb\n", u16::to_be_bytes), "--encoding utf-16le"),
        (&utf16("\na\tb", u16::to_le_bytes), "--encoding utf-16le"),
        (&[&marked[..], b"\0\xd8c\0"].concat(), "UTF-16LE"),
        (&[&marked[..], b"c"].concat(), "UTF-16LE"),
        (&torn, "gzip"),
        (&packed[..packed.len() - 1], "zstd"),
        (&[&packed[..], &packed[..2]].concat(), "zstd"),
        (&[&packed[..], b"other text"].concat(), "zstd"),
        (&damaged, "checksum"),
    ] {
        let error = opened(bytes, None).unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
    }
}

#[test]
fn a_whole_text_has_a_limit_and_no_mark() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("x.txt");
    files::write_atomically(&path, b"\xef\xbb\xbfput a b\r\n").unwrap();
    assert_eq!(read(&path, 100).unwrap(), b"put a b\r\n");
    let failure = read(&path, 5).unwrap_err();
    assert!(failure.message.contains("larger than 5 bytes"), "{failure}");
    files::write_atomically(&path, &gzip(&vec![b'a'; 1 << 20])).unwrap();
    assert!(read(&path, 5).is_err(), "the limit is that of the text");
}

proptest! {
    #[test]
    fn utf16_is_decoded_exactly_in_pieces_of_any_size(rest: String, piece in 1..20_usize) {
        let text = format!("\u{feff}\u{fffd}\nx{rest}");
        let input = BufReader::with_capacity(piece, Cursor::new(utf16(&text, u16::to_le_bytes)));
        let opened = Text::open(Box::new(input), None).unwrap();
        prop_assert_eq!(io::read_to_string(opened.input).unwrap(), text);
    }

    #[test]
    fn arbitrary_bytes_never_panic(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
        for begin in [&b""[..], b"\x1f\x8b\x08", b"\x28\xb5\x2f\xfd", b"\xff\xfe"] {
            drop(opened(&[begin, &bytes].concat(), None));
        }
    }
}
