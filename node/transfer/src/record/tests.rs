//! Round trips of all bytes, and errors for invalid text.

use std::io::BufReader;

use proptest::prelude::*;

use super::*;

fn line(format: Format, key: &[u8], value: &[u8]) -> String {
    let mut out = Vec::new();
    encode(format, key, value, None, &mut out);
    String::from_utf8(out).unwrap()
}

#[test]
fn tsv_is_the_documented_text() {
    assert_eq!(
        line(Format::Tsv, b"a\tb", b"1\n2\r\\\x00\x7f\xff\xc3\xa9"),
        "a\\tb\t1\\n2\\r\\\\\\x00\\x7f\\xff\u{e9}\n"
    );
}

#[test]
fn jsonl_is_the_documented_text() {
    assert_eq!(
        line(Format::Jsonl, b"k\"", b"\xff\x00"),
        "{\"key\":\"k\\\"\",\"value\":{\"b64\":\"/wA=\"}}\n"
    );
}

#[test]
fn jsonl_has_databases_and_functions() {
    let mut text = Vec::new();
    function::encode(b"#!lua", &mut text);
    encode_json(255, b"k", b"v", Some(7), &mut text);
    let expected = r##"{"function":"#!lua"}
{"key":"k","database":255,"value":"v","expires_ms":7}
"##;
    assert_eq!(text, expected.as_bytes());
    let mut records = expected
        .lines()
        .map(|line| decode(Format::Jsonl, line.as_bytes()).unwrap());
    let commands = records.next().unwrap().part.unwrap().commands;
    assert_eq!(commands, [["FUNCTION", "LOAD", "REPLACE", "#!lua"]]);
    assert_eq!(records.next().unwrap().name(), b"\xFFk");
    assert!(decode(Format::Jsonl, br#"{"key":"k","database":256,"value":"v"}"#).is_err());
}

#[test]
fn a_first_key_that_begins_like_a_byte_order_mark_comes_back() {
    let key = "\u{feff}a".as_bytes();
    let text = line(Format::Tsv, key, b"1");
    let mut reader = RecordReader::new(text.as_bytes(), Layout::Lines).unwrap();
    assert_eq!(reader.next().unwrap().unwrap().0.key, key);
}

#[test]
fn wrong_lines_are_named() {
    let error = |format, text: &str| decode(format, text.as_bytes()).unwrap_err();
    for (text, expected) in [
        ("key", "no tab between key and value"),
        ("k\ta\tb", "a bare tab: write it as an escape"),
        ("k\tv\r", "a bare carriage return: write it as an escape"),
    ] {
        assert_eq!(error(Format::Tsv, text).to_string(), expected);
    }
    for name in ["\\q", "\\x1", "\\", "\\x+1"] {
        assert_eq!(
            error(Format::Tsv, &format!("k\t{name}")).to_string(),
            format!("unknown escape '{name}': \\t, \\n, \\r, \\\\ and \\xHH are known"),
        );
    }
    let no_value = error(Format::Jsonl, r#"{"key":"k"}"#);
    assert!(matches!(no_value, RecordError::Json(_)));
    let no_base64 = error(Format::Jsonl, r#"{"key":"k","value":{"b64":"*"}}"#);
    assert!(matches!(no_base64, RecordError::Base64(_)));
}

#[test]
fn a_name_suggests_its_format() {
    assert_eq!(Format::of_name("x.jsonl"), Format::Jsonl);
    assert_eq!(Format::of_name("x.tsv"), Format::Tsv);
    assert_eq!(Format::of_name("-"), Format::Tsv);
}

#[test]
fn the_reader_returns_the_end_offset_of_each_record() {
    let mut reader = RecordReader::new(&b"a\t1\n\nb\t2"[..], Layout::Lines).unwrap();
    let (first, offset) = reader.next().unwrap().unwrap();
    assert_eq!((first.key.as_slice(), offset), (&b"a"[..], 4));
    let (second, offset) = reader.next().unwrap().unwrap();
    assert_eq!((second.value.as_slice(), offset), (&b"2"[..], 8));
    assert!(reader.next().unwrap().is_none());
}

#[test]
fn the_reader_names_the_wrong_line() {
    let mut reader = RecordReader::new(&b"a\t1\nb\n"[..], Layout::Lines).unwrap();
    reader.next().unwrap();
    let error = reader.next().unwrap_err();
    assert_eq!(error.to_string(), "line 2: no tab between key and value");
}

#[test]
fn reading_resumes_only_at_the_start_of_a_line() {
    let input = b"a\t1\nb\t2\n";
    let resumed = |offset| {
        let input = BufReader::with_capacity(3, &input[..]);
        let mut reader = RecordReader::new(input, Layout::Lines).unwrap();
        reader.skip(offset).map(|()| reader.next().unwrap())
    };
    assert_eq!(resumed(4).unwrap().unwrap().0.key, b"b");
    assert!(resumed(8).unwrap().is_none());
    assert!(matches!(resumed(3), Err(ReadError::NotAtLine(3))));
    assert!(matches!(resumed(9), Err(ReadError::NotAtLine(9))));
}

proptest! {
    #[test]
    fn every_record_survives_both_formats(
        key in proptest::collection::vec(any::<u8>(), 0..40),
        value in proptest::collection::vec(any::<u8>(), 0..80),
        expires_ms in any::<Option<u64>>(),
    ) {
        for format in [Format::Tsv, Format::Jsonl] {
            let mut text = Vec::new();
            encode(format, &key, &value, expires_ms, &mut text);
            let text = text.strip_suffix(b"\n").unwrap();
            prop_assert!(!text.contains(&b'\n'));
            let expected = Record { database: 0, key: key.clone(), value: value.clone(), expires_ms, part: None };
            prop_assert_eq!(decode(format, text).unwrap(), expected);
        }
    }

    #[test]
    fn arbitrary_lines_never_panic(line in proptest::collection::vec(any::<u8>(), 0..80)) {
        for format in [Format::Tsv, Format::Jsonl] {
            drop(decode(format, &line));
        }
    }
}
