//! Parsing of durations and sizes.

use proptest::prelude::*;

use super::*;

#[test]
fn a_duration_is_a_sum_of_numbers_with_units() {
    for (text, microseconds) in [
        ("20us", 20),
        ("1500ms", 1_500_000),
        (" 5s ", 5_000_000),
        ("1.5s", 1_500_000),
        ("2m", 120_000_000),
        ("10min", 600_000_000),
        ("1h30m", 5_400_000_000),
        ("1h 0m 0.25s", 3_600_250_000),
        ("5 days", 432_000_000_000),
        ("1w", 604_800_000_000),
    ] {
        let expected = Duration::from_micros(microseconds);
        assert_eq!(parse_duration(text), Ok(expected), "{text}");
    }
}

#[test]
fn sizes_mean_what_they_mean_in_redis_and_kubernetes() {
    for (text, bytes) in [
        ("512", 512),
        ("512B", 512),
        ("64KiB", 64 << 10),
        ("8 MiB", 8 << 20),
        ("2gb", 2 << 30),
        ("2GB", 2 << 30),
        ("2Gi", 2 << 30),
        ("1.5Gi", 3 << 29),
        ("1Ti", 1 << 40),
        ("2g", 2_000_000_000),
        ("500M", 500_000_000),
    ] {
        assert_eq!(parse_bytes(text), Ok(bytes), "{text}");
    }
}

#[test]
fn a_refusal_names_what_is_wrong() {
    for (text, problem) in [
        ("5", "needs a unit"),
        ("1h30", "needs a unit"),
        ("1M", "has an unknown unit"),
        ("5 fortnights", "has an unknown unit"),
        ("-5s", "does not start with a number"),
        ("", "does not start with a number"),
        ("1,5s", "does not start with a number"),
        ("1.s", "does not start with a number"),
        ("1.5.5s", "does not start with a number"),
    ] {
        let said = parse_duration(text).unwrap_err().to_string();
        assert!(said.contains(problem), "{said}");
    }
    for text in ["8 Mbit", "1G 1M", "1e9"] {
        let refusal = parse_bytes(text);
        assert!(matches!(refusal, Err(QuantityError::Unit { .. })), "{text}");
    }
}

proptest! {
    #[test]
    fn a_duration_reads_back_as_rust_prints_it(microseconds in 1..u64::MAX) {
        let duration = Duration::from_micros(microseconds >> (microseconds % 64)).max(Duration::from_micros(1));
        prop_assert_eq!(parse_duration(&format!("{duration:?}")), Ok(duration));
    }

    #[test]
    fn no_text_is_both_a_size_in_bytes_and_a_duration(text in "[0-9., hsµb]{0,12}") {
        prop_assert!(parse_bytes(&text).is_err() || parse_duration(&text).is_err());
    }
}

#[test]
fn what_does_not_fit_is_too_large() {
    assert!(matches!(
        parse_duration("99999999999999999999s"),
        Err(QuantityError::TooLarge(_))
    ));
    assert!(matches!(
        parse_bytes("18446744073709551615GiB"),
        Err(QuantityError::TooLarge(_))
    ));
}
