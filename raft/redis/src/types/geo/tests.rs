//! The GEO commands against recorded replies of redis-server.

use crate::Reply;
use crate::number::parse_float;
use crate::testing::{Random, Server, assert_as_recorded, split};

/// Stored distances depend on the last bit of the platform's sine, and RESP3 coordinates have more
/// digits in Redis than a double needs.
fn normalize(line: &str, reply: &mut Reply) {
    let number = match reply {
        Reply::Array(items) => return items.iter_mut().for_each(|item| normalize(line, item)),
        Reply::Double(number) => Some(*number),
        Reply::Bulk(text) if line.starts_with("zrange") => parse_float(text),
        _ => None,
    };
    if let Some(number) = number {
        let decimals = if line.starts_with("zrange") { 3 } else { 17 };
        *reply = Reply::Simple(format!("{number:.decimals$}").into());
    }
}

#[test]
fn options_and_errors_are_as_in_redis() {
    let templates = [
        "geoadd KEY |||nx|xx|gt ||ch|nx PLACE PLACE|",
        "geodist KEY NAME NAME UNIT| |||x",
        "geopos|geohash KEY NAME| NAME|",
        "georadius|georadius_ro KEY POINT SIZE UNIT OPTION OPTION|",
        "georadiusbymember|georadiusbymember_ro KEY NAME SIZE UNIT OPTION OPTION|",
        "geosearch KEY FROM BY OPTION OPTION|",
        "geosearch KEY FROM|BY FROM|BY OPTION",
        "geosearchstore out KEY BY FROM OPTION|storedist|",
        "zrange out|g 0 -1 withscores",
    ];
    let words: [(&str, &[&str]); 9] = [
        ("KEY", &["g|g|g|h"]),
        ("NAME", &["a|b|c|d|e|f|none"]),
        (
            "PLACE",
            &[
                "13.36|13.4 38.11 a",
                "15.08 37.5|37|86 b",
                "0|x 0 c",
                "180|-180 85.05112878|-3 d",
                "-122.27 37.8 e",
                "14 38|-85.05112878 f",
            ],
        ),
        (
            "POINT",
            &["15 37", "13.5 38", "0|180|-179.9|181|inf 1|-84|x"],
        ),
        ("SIZE", &["0|100|200|200|3000|12000|50000|inf|-1|x"]),
        ("UNIT", &["km|km|KM|km|mi|mi|m|ft|yd"]),
        ("FROM", &["frommember NAME", "fromlonlat POINT"]),
        ("BY", &["byradius SIZE UNIT", "bybox SIZE SIZE UNIT"]),
        (
            "OPTION",
            &[
                "withdist|withhash|withcoord",
                "withdist withcoord withhash",
                "asc|desc",
                "count 1|2|3|0|x any|",
                "store|storedist out",
                "any|count|FROM|BY||",
            ],
        ),
    ];
    let mut random = Random::new(1);
    let mut lines = random.lines(200, &templates[1..], &words);
    lines.extend(random.lines(2_500, &templates, &words));
    assert_as_recorded("geo", &lines, normalize);
}

#[test]
fn searches_find_the_same_members_in_the_same_order_as_redis() {
    let mut random = Random::new(2);
    let lines = (0..900).map(|step| {
        let longitude = random.pick(&["-179", "-90", "-0", "0", "44", "45", "179"]);
        let latitude = random.pick(&["-84", "-66", "-0", "0", "42", "70", "81"]);
        let point = format!(
            "{longitude}.{} {latitude}.{}",
            random.below(99_999),
            random.below(99_999)
        );
        let [width, height] = [(); 2].map(|()| (10 + random.below(10)) << random.below(10));
        match step % 3 {
            0 => format!("geoadd g {point} m{step}"),
            1 => format!("georadius g {point} {width} km withdist"),
            _ => format!("geosearch g fromlonlat {point} bybox {width} {height} km"),
        }
    });
    assert_as_recorded("geo_search", &lines.collect::<Vec<_>>(), normalize);
}

#[test]
fn any_score_is_a_point_on_the_map() {
    let mut server = Server::new();
    for score in ["inf", "-inf", "-1", "1e300", "0.5", "9e18"] {
        assert!(super::grid::contains(super::grid::point(
            score.parse().unwrap()
        )));
        server.run(&format!("zadd g {score} a"));
        server.check("geodist g a a", "$6 0.0000");
        assert!(server.run("georadiusbymember g a 0 m").starts_with('*'));
    }
}

#[test]
fn only_the_last_destination_is_a_key() {
    let arguments = split("georadius g 0 0 1 m store store storedist out asc");
    assert_eq!(super::query::radius_keys(&arguments), [1, 9]);
}
