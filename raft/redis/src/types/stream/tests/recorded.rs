//! Random stream commands against the recorded replies of redis-server.

use crate::testing::{Random, assert_as_recorded, assert_as_recorded_at, first_with, last_without};
use crate::{Reply, Rules};

/// `@N` stands for the number of the line divided by eight, less N, so that ids keep growing.
const WORDS: &[(&str, &[&str])] = &[
    ("K", &["a|a|b"]),
    ("G", &["g|g|streams"]),
    ("C", &["c|d|e|f"]),
    ("ID", &["@0|@1|@2|@3|@5|@9|@0-1|@1-1|@2-1"]),
    ("FROM", &["-|-|0|ID|(@2|(@3-1"]),
    ("TO", &["+|+|ID|(@1-0|(@0"]),
    ("COUNT", &["", "count 1|1|2|3|0|-1"]),
    (
        "TRIM",
        &[
            "maxlen =| 0|4|9|20|30",
            "minid =| @3|@9|@9",
            "maxlen ~ 9 limit 0|5",
        ],
    ),
    ("READ", &["", "", "entriesread -1|0|7"]),
    (
        "CLAIM",
        &[
            "|force|justid",
            "idle 0|9000000|-5",
            "time 5|-5",
            "retrycount 0|7|-1",
            "lastid ID",
        ],
    ),
    (
        "RARE",
        &[
            "del K",
            "xgroup destroy K G",
            "xgroup delconsumer K G C",
            "xtrim K TRIM",
            "xadd K TRIM @0-* f v",
            "xsetid K ID",
            "xsetid K @0-9 entriesadded 2|500 maxdeletedid ID|0",
            "xgroup setid K G ID|$|-|+ READ",
            "xgroup createconsumer K G C",
        ],
    ),
];

const TEMPLATES: &[&str] = &[
    "xadd K @0-* f 1|2|3",
    "xadd K @0-* f v g w",
    "xadd K nomkstream| @0|@0-1|@1-* f v",
    "xdel K ID ID|",
    "xlen K",
    "xrange K FROM TO COUNT",
    "xrevrange K TO FROM COUNT",
    "xread COUNT streams K K ID|$ ID|0",
    "xgroup create K G 0|$|ID mkstream| READ",
    "xreadgroup group G C COUNT noack||| streams K >",
    "xreadgroup group G C COUNT streams K K >|0|ID >",
    "xack K G ID ID ID|",
    "xpending K G",
    "xpending K G FROM TO 0|2|99 C|",
    "xpending K G idle 0|5000000 - + 2|99 C|",
    "xclaim K G C 0|0|5000000 ID ID ID CLAIM CLAIM",
    "xautoclaim K G C 0|5000000 FROM COUNT justid|",
    "xinfo stream|groups K",
    "xinfo stream K full COUNT",
    "xinfo consumers K G",
    "RARE",
];

/// The commands and options of Redis 7.4 to 8.8, with those that show their effects.
const NEWER_TEMPLATES: &[&str] = &[
    "xadd K @0-* f 1|2|3",
    "xadd K @0-* f v",
    "xadd K POLICY maxlen 4|9|20 @0-* f v",
    "xtrim K maxlen|minid 3|9|@5 POLICY",
    "xgroup create K G 0|$ mkstream",
    "xreadgroup group G C count 1|3 streams K >|>|>|0|+",
    "xack K G ID ID",
    "xdelex K POLICY ids 2|2|2|2|1|3|0 ID ID",
    "xackdel K G POLICY ids 3 ID ID ID POLICY|||",
    "xnack K G silent|fail|fatal|x ids 2|2|2|3 ID ID force||x| RETRIES",
    "xclaim K G C 0|5000000 ID ID justid|",
    "xautoclaim K G C 0|5000000 FROM count 2 justid|",
    "xread COUNT streams K none|K + +|ID",
    "xrange K - +",
    "xpending K G",
    "xpending K G idle 0|5000000 - + 99 C||",
    "xinfo consumers K G",
    "SELDOM",
];

const NEWER_WORDS: &[(&str, &[&str])] = &[
    ("POLICY", &["|keepref|delref|acked|acked"]),
    ("RETRIES", &["", "", "retrycount 0|5|-1"]),
    (
        "SELDOM",
        &[
            "xlen K",
            "xlen K",
            "del K",
            "xgroup destroy K G",
            "xgroup delconsumer K G C",
        ],
    ),
];

fn lines(random: &mut Random, templates: &[&str], count: usize) -> Vec<String> {
    let lines = random
        .lines(count, templates, &[WORDS, NEWER_WORDS].concat())
        .into_iter()
        .enumerate();
    lines
        .map(|(at, line)| {
            (0..10).fold(line, |line, less| {
                line.replace(&format!("@{less}"), &(10 + at / 8 - less).to_string())
            })
        })
        .collect()
}

/// Rounds times to "now" or "long ago", and removes the sizes of Redis' radix tree.
fn normalize(line: &str, reply: &mut Reply) {
    let (Reply::Array(items) | Reply::Map(items)) = reply else {
        return;
    };
    let mut name = bytes::Bytes::new();
    for (at, item) in items.iter_mut().enumerate() {
        let is_age =
            name == "idle" || name == "inactive" || (line.starts_with("xpending") && at == 2);
        match item {
            Reply::Bulk(text) => name = text.clone(),
            Reply::Integer(age @ 0..) if is_age => *age = (*age / 1_000_000).min(10),
            Reply::Integer(number) if name.starts_with(b"radix") || *number > 1 << 40 => {
                *number = 0;
            }
            _ => normalize(line, item),
        }
    }
}

#[test]
fn random_commands_reply_as_redis() {
    let lines = lines(&mut Random::new(1), TEMPLATES, 4_000);
    assert_as_recorded("stream", &lines, normalize);
}

#[test]
fn newer_commands_reply_as_redis_8_8() {
    let lines = lines(&mut Random::new(4), NEWER_TEMPLATES, 6_000);
    assert_as_recorded("stream-8-8", &lines, normalize);
}

#[test]
fn reads_with_claim_reply_as_redis_8_8() {
    let templates = [
        "xadd K @0-* f 1|2|3",
        "xadd K @0-* f v",
        "xgroup create K G 0 mkstream",
        "xclaim K G C 0 ID time PAST retrycount 1|4 justid",
        "xclaim K G C 0 ID time PAST retrycount 2 force",
        "xclaim K G C 0 ID time PAST retrycount 3 force",
        "xreadgroup group G C COUNT claim 5000000 noack||| streams K >",
        "xreadgroup claim 5000000|x|-1| group G C COUNT streams K K >|0 >",
        "xread claim 1| streams K 0",
        "xack K G ID",
        "xdel K ID",
        "xpending K G - + 99",
        "xinfo consumers K G",
        "xlen|SELDOM",
    ];
    // The times differ, because versions of Redis order equal ones differently.
    let lines = lines(&mut Random::new(5), &templates, 2_000)
        .into_iter()
        .zip(1..);
    let with_time =
        |(line, at): (String, u64)| line.replace("PAST", &(at * 7_919 % 10_007).to_string());
    let lines: Vec<_> = lines.map(with_time).collect();
    assert_as_recorded_at(
        first_with(Rules::claims_idle_entries),
        "stream-claim",
        &lines,
        normalize,
    );
}

#[test]
fn malformed_commands_reply_as_redis() {
    let odd = "text|none|-|+|$|>|(|(-|(0-0|0-0|0-*|1-|-2|1-2-3|1-2-*|+3|007|1.5|~|=|count|limit|maxlen|\
        minid|noack|group|idle|mkstream|18446744073709551616|18446744073709551615-18446744073709551615|\
        (18446744073709551615-18446744073709551615|5-18446744073709551615|-9223372036854775807";
    let (mut random, odd) = (Random::new(2), odd.split('|').collect::<Vec<_>>());
    let mut all = vec!["set text v".to_owned()];
    all.extend(
        ["x", "-1", "9223372036854775807"]
            .map(|millis| format!("xread block {millis} streams a 0")),
    );
    for line in lines(&mut random, TEMPLATES, 4_000) {
        let mut words: Vec<_> = line.split_whitespace().collect();
        for _ in 0..random.below(3).min(words.len() - 1) {
            let at = 1 + random.below(words.len() - 1);
            match random.below(4) {
                0 => drop(words.remove(at)),
                1 => words.insert(at + 1, random.pick(&odd)),
                _ => words[at] = random.pick(&odd),
            }
        }
        all.push(words.join(" "));
    }
    // Redis 7.2 refuses `+` in XREAD.
    let features = last_without(Rules::has_reference_policies);
    assert_as_recorded_at(features, "stream-malformed", &all, normalize);
}

#[test]
fn trimming_removes_the_same_entries_as_redis() {
    let (mut random, mut lines) = (Random::new(3), Vec::new());
    for id in 1_000..6_000 {
        lines.push(format!("xadd s {id} f v"));
        if random.below(25) == 0 {
            let kept = random.below(600).saturating_sub(30);
            let (name, threshold) = random.pick(&[("maxlen", kept), ("minid", id + 1 - kept)]);
            let (sign, limit) = random.pick(&[
                ("=", ""),
                ("~", ""),
                ("~", "limit 0"),
                ("~", "limit 50"),
                ("~", "limit 150"),
            ]);
            lines.push(format!("xtrim s {name} {sign} {threshold} {limit}"));
            lines.push("xinfo stream s".to_owned());
        }
    }
    assert_as_recorded("stream-trim", &lines, normalize);
}
