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
    ruzstd::encoding::compress_to_vec(bytes, ruzstd::encoding::CompressionLevel::Fastest)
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
        ("UTF-16, little end first", little.clone()),
        ("UTF-16, big end first", big.clone()),
        ("UTF-16 in gzip", gzip(&little)),
    ] {
        assert_eq!(opened(&bytes, None).unwrap(), TEXT, "{what}");
    }
    for marked in [
        [b"\xff\xfe", &little[..]].concat(),
        [b"\xfe\xff", &big[..]].concat(),
    ] {
        let text = opened(&marked, None).unwrap();
        assert_eq!(without_bom(text.as_bytes()), TEXT.as_bytes());
    }
}

#[test]
fn zero_bytes_alone_make_no_utf16() {
    for text in ["a\0b\tvalue\nc\td\n", "ab\t\0cd\nxyz\t1\n", "k\tv\0\n"] {
        assert_eq!(opened(text.as_bytes(), None).unwrap(), text);
    }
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
    let lone = [utf16("a\tb\n", u16::to_le_bytes), vec![0, 0xd8, b'c', 0]].concat();
    let mut torn = gzip(TEXT.as_bytes());
    torn.truncate(torn.len() - 3);
    let mut damaged = zstd(&[b'a'; 1000]);
    damaged.pop();
    for (bytes, cause) in [
        (&b"PK\x03\x04\x14\0"[..], "zip archive"),
        (b"\xfd7zXZ\0\0", "xzcat"),
        (b"\xff\xfe\0\0a\0\0\0", "UTF-32"),
        (&lone, "UTF-16LE"),
        (&torn, ""),
        (&damaged, ""),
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
    fn arbitrary_bytes_never_panic(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
        for begin in [&b""[..], b"\x1f\x8b\x08", b"\x28\xb5\x2f\xfd", b"\xff\xfe"] {
            drop(opened(&[begin, &bytes].concat(), None));
        }
    }
}
