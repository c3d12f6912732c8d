//! Parsing of durations and sizes.

use super::*;

#[test]
fn durations_need_a_unit() {
    assert_eq!(parse_duration("1500ms"), Ok(Duration::from_millis(1500)));
    assert_eq!(parse_duration(" 5s "), Ok(Duration::from_secs(5)));
    assert_eq!(parse_duration("2m"), Ok(Duration::from_mins(2)));
    assert_eq!(parse_duration("1h"), Ok(Duration::from_hours(1)));
    assert_eq!(parse_duration("20us"), Ok(Duration::from_micros(20)));
    assert!(matches!(
        parse_duration("5"),
        Err(QuantityError::Unit { .. })
    ));
    assert!(matches!(
        parse_duration("5 days"),
        Err(QuantityError::Unit { .. })
    ));
    assert!(matches!(
        parse_duration("-5s"),
        Err(QuantityError::Number(_))
    ));
    assert!(matches!(parse_duration(""), Err(QuantityError::Number(_))));
}

#[test]
fn a_fraction_is_not_called_a_missing_unit() {
    let not_whole = |text: &str| QuantityError::Number(text.to_owned());
    assert_eq!(parse_duration("1.5s"), Err(not_whole("1.5s")));
    assert_eq!(parse_bytes("1,5GiB"), Err(not_whole("1,5GiB")));
}

#[test]
fn sizes_are_binary() {
    assert_eq!(parse_bytes("512"), Ok(512));
    assert_eq!(parse_bytes("64KiB"), Ok(65_536));
    assert_eq!(parse_bytes("8 MiB"), Ok(8 << 20));
    assert!(matches!(
        parse_bytes("8MB"),
        Err(QuantityError::Unit { .. })
    ));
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
