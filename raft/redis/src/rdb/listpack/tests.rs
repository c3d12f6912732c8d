//! Both sides of each boundary of an item's encoding.

use super::*;
use crate::rdb::Decoder;
use crate::rdb::packed::{Packed, Packing};

#[test]
fn a_string_ends_with_its_size_in_the_form_of_the_reader() {
    let cases: [(usize, &[u8], &[u8]); 13] = [
        (0, b"\x01", b"\x01"),
        (63, b"\x40", b"\x40"),
        (64, b"\x42", b"\x42"),
        (125, b"\x7F", b"\x7F"),
        (126, b"\x01\x80", b"\x01\x80"),
        (4_095, b"\x20\x81", b"\x20\x81"),
        (4_096, b"\x20\x85", b"\x20\x85"),
        (16_377, b"\x7F\xFE", b"\x7F\xFE"),
        (16_378, b"\x00\xFF\xFF", b"\x7F\xFF"),
        (16_379, b"\x01\x80\x80", b"\x01\x80\x80"),
        (2_097_145, b"\x7F\xFF\xFE", b"\x7F\xFF\xFE"),
        (2_097_146, b"\x00\xFF\xFF\xFF", b"\x7F\xFF\xFF"),
        (2_097_147, b"\x01\x80\x80\x80", b"\x01\x80\x80\x80"),
    ];
    for (length, padded, shortest) in cases {
        let string = vec![b'x'; length];
        for (form, size) in [(SizeForm::Padded, padded), (SizeForm::Shortest, shortest)] {
            let mut list = Listpack::new(form);
            list.push_string(&string);
            let end = [&string[..], size].concat();
            assert!(list.items.ends_with(&end), "{length} {form:?}");
            assert_eq!(list.depends_on_form, padded != shortest, "{length}");
            let mut rest = Bytes::from(list.items);
            assert!(take_item(&mut rest).unwrap() == string, "{length}");
            assert!(rest.is_empty(), "{length} {form:?}");
        }
    }
}

#[test]
fn an_integer_is_read_back_as_signed() {
    for number in [0, 127, 128, 4_095, 4_096, (1 << 63) - 1, 1 << 63, u64::MAX] {
        let mut list = Listpack::default();
        list.push_integer(number);
        let item = take_item(&mut Bytes::from(list.items));
        assert_eq!(item, Some(text(number.cast_signed())));
    }
}

#[test]
fn the_header_counts_up_to_65_534_items() {
    for count in [65_534_u64, 65_535, 65_536] {
        let (mut list, mut out) = (Listpack::default(), Vec::new());
        (0..count).for_each(|number| list.push_integer(number));
        list.finish(&mut out);
        let bytes = Decoder::new(&out[..], u64::MAX).string().unwrap();
        assert_eq!(bytes[4..6], count.min(65_535).to_le_bytes()[..2]);
        let mut items = Packed::open(Packing::Listpack, bytes).unwrap();
        for number in 0..count {
            assert_eq!(items.integer::<u64>().unwrap(), number);
        }
        assert!(!items.has_more().unwrap());
    }
}
