//! Lines are split as documented, and quoted bytes read back the same.

use proptest::prelude::*;

use super::*;

#[track_caller]
fn check(line: &str, expected: &[&[u8]]) {
    assert_eq!(split(line.as_bytes()).unwrap(), expected, "{line}");
}

#[test]
fn only_a_count_of_one_is_singular() {
    let texts = [0, 1, 101, 1_001].map(|count| counted(count, "key"));
    assert_eq!(texts, ["0 keys", "1 key", "101 keys", "1,001 keys"]);
}

#[test]
fn quotes_open_only_at_the_start_of_a_word_or_of_the_value_of_a_flag() {
    check(" a\t'b c'  \"d e\" ''", &[b"a", b"b c", b"d e", b""]);
    check(r#"{"a":"b"} it's"#, &[br#"{"a":"b"}"#, b"it's"]);
    check(r#"--prefix="a b" a="b""#, &[b"--prefix=a b", br#"a="b""#]);
    check("a #b '|'", &[b"a", b"#b", b"|"]);
    check("  # put 'a", &[]);
}

#[test]
fn escapes_hold_everywhere_but_in_single_quotes() {
    check(
        r#"a\x00\xfF "\"\t\\" '\n'"#,
        &[b"a\0\xff", b"\"\t\\", br"\n"],
    );
}

#[test]
fn what_would_lose_or_misread_bytes_is_refused() {
    for (line, error) in [
        ("a 'b", WordError::Unclosed),
        (r#""a\""#, WordError::Unclosed),
        ("'it's'", WordError::TextAfterQuote),
        (r"C:\dir", WordError::Escape),
        (r#"{"a":"\""}"#, WordError::Escape),
        (r"\x+1", WordError::Escape),
        (r"a\", WordError::Escape),
        ("scan > file", WordError::Operator),
        ("scan | head", WordError::Operator),
    ] {
        assert_eq!(split(line.as_bytes()), Err(error), "{line}");
    }
}

#[test]
fn the_unfinished_word_is_the_one_at_the_end() {
    for (line, count, bytes, start) in [
        ("", 0, "", 0),
        ("get", 0, "get", 0),
        ("get ", 1, "", 4),
        ("get \"a ", 1, "a ", 4),
        ("get 'a b' ", 2, "", 10),
    ] {
        let (words, last) = split_unfinished(line.as_bytes()).unwrap();
        let found = (words.len(), &last.bytes[..], last.start);
        assert_eq!(found, (count, bytes.as_bytes(), start), "{line}");
    }
}

#[test]
fn only_what_needs_it_is_quoted_or_escaped() {
    assert_eq!(quote("user:é".as_bytes()), "user:é");
    assert_eq!(quote(b"a \"b\"\x1b\xff"), r#""a \"b\"\x1b\xff""#);
    let shown = printable("é\t\\\n\r\x1b[2J\u{9b}\u{202e}".as_bytes());
    assert_eq!(shown, "é\t\\\n\\r\\x1b[2J\\xc2\\x9b\\xe2\\x80\\xae");
}

proptest! {
    #[test]
    fn any_bytes_read_back(bytes in prop::collection::vec(any::<u8>(), 0..24)) {
        check_any(&bytes);
    }

    #[test]
    fn any_mix_of_syntax_reads_back(line in "([ \"'\\\\#|>=ax1\t\u{9b}\u{202e}]|--){0,12}") {
        check_any(line.as_bytes());
    }
}

#[test]
#[expect(clippy::disallowed_methods, reason = "a real shell is the oracle")]
fn a_shell_reads_a_printed_word_back() {
    assert_eq!(for_shell("/tmp/kelp-1/a.b"), "/tmp/kelp-1/a.b");
    for text in [
        "",
        "my data",
        "it's",
        "$HOME `id`",
        "~",
        "[::1]:4801",
        "a\\tb;*",
    ] {
        let script = format!("printf '<%s>' {}", for_shell(text));
        let printed = std::process::Command::new("sh")
            .args(["-c", &script])
            .output();
        assert_eq!(printed.unwrap().stdout, format!("<{text}>").as_bytes());
    }
}
