//! The dumps of other stores. Their further fields change what a key and a value mean.
//!
//! The base64 of Consul and etcd is decoded. A type, a TTL or a database is refused, because the
//! tools that dump Redis as JSON or CSV do not agree on their forms and units.

use std::collections::BTreeMap;

use kelp_command::json_bytes::JsonBytes;
use serde_json::value::RawValue;

use super::{Columns, Record, RecordError, bytes_of, parse_time};

/// Field names, as `plain` returns them.
const TTL_NAMES: [&str; 4] = ["ttl", "pttl", "ttlms", "ttlseconds"];
const EXPIRY_NAMES: [&str; 12] = [
    "expire",
    "expires",
    "expiry",
    "expireat",
    "expiresat",
    "expiresin",
    "pexpireat",
    "expiretime",
    "expiration",
    "expirationttl",
    "expirationtime",
    "lease",
];
const OTHER_NAMES: [&str; 5] = ["type", "db", "database", "encoding", "base64"];
const COLLECTION_TYPES: [&str; 6] = ["hash", "list", "set", "zset", "sortedset", "stream"];
/// What `consul kv export` writes besides a key and a value. The first is always there.
const CONSUL_NAMES: [&str; 3] = ["flags", "namespace", "partition"];

type Fields<'a> = BTreeMap<String, &'a RawValue>;

/// Reads an object that has further fields. `None` unless it is from Consul or etcd.
pub(super) fn decode(text: &[u8], columns: &Columns) -> Result<Option<Record>, RecordError> {
    let Ok(mut fields) = serde_json::from_slice::<Fields<'_>>(text) else {
        return Ok(None);
    };
    fields
        .retain(|name, _| is_key_or_value(name) || ![&columns.key, &columns.value].contains(&name));
    for (name, value) in &fields {
        // That name is a field of Kelp's own JSON.
        if name != "database" && describes_key(name, columns) {
            check_field(name, value.get().trim_matches('"'))?;
        }
    }
    if !is_key_or_value(&columns.key) || !is_key_or_value(&columns.value) {
        return Ok(None);
    }
    let expires_ms = fields.remove(Columns::EXPIRES);
    let fields: Fields<'_> = fields
        .into_iter()
        .map(|(name, value)| (plain(&name), value))
        .collect();
    let has = |names: &[&str]| names.iter().all(|name| fields.contains_key(*name));
    let is_etcd = has(&["key", "createrevision", "modrevision"]);
    let is_export = fields
        .keys()
        .all(|name| is_key_or_value(name) || CONSUL_NAMES.contains(&name.as_str()));
    let is_consul =
        has(&["key", "flags", "value"]) && (is_export || has(&["lockindex", "modifyindex"]));
    let field = |name: &str, is_encoded| {
        // Both leave an empty value out, or write it as null.
        let text: Option<String> =
            serde_json::from_str(fields.get(name).map_or("null", |text| text.get()))
                .map_err(|_| RecordError::Json(format!("the field '{name}' is no string")))?;
        let b64 = text.unwrap_or_default();
        bytes_of(if is_encoded {
            JsonBytes::Binary { b64 }
        } else {
            JsonBytes::Text(b64)
        })
    };
    if !is_etcd && !is_consul {
        if has(&["flags"]) && field("value", true).is_ok_and(|value| !value.is_empty()) {
            let problem = "the value may be Consul's base64: keep only key, flags and value if so, or else remove flags";
            return Err(RecordError::Foreign(problem.to_owned()));
        }
        return Ok(None);
    }
    for name in CONSUL_NAMES.iter().filter(|_| !columns.are_named) {
        let value = fields.get(*name).map(|value| value.get());
        if let Some(value) = value.filter(|value| !["0", r#""""#, r#""default""#].contains(value)) {
            return Err(RecordError::Foreign(format!(
                "Consul's {name} {value} would be lost: --key key --value value leaves that out, and decodes the base64"
            )));
        }
    }
    Ok(Some(Record {
        database: 0,
        key: field("key", is_etcd)?,
        value: field("value", true)?,
        expires_ms: expires_ms
            .map(|time| parse_time(time.get().as_bytes()))
            .transpose()?,
        part: None,
    }))
}

/// Whether a field that is not imported may say what kind of key its record is. Beside columns of
/// other names, a type or an expiry date is more likely the user's own data.
pub(super) fn describes_key(name: &str, columns: &Columns) -> bool {
    let name = plain(name);
    let is_dump = is_key_or_value(&columns.key) || is_key_or_value(&columns.value);
    TTL_NAMES.contains(&name.as_str())
        || (is_dump
            && EXPIRY_NAMES
                .iter()
                .chain(&OTHER_NAMES)
                .any(|known| *known == name))
}

/// Refuses the text of such a field unless it is that of a lasting string in database 0.
pub(super) fn check_field(name: &str, text: &str) -> Result<(), RecordError> {
    const FROM_REDIS: &str = "import the RDB file or the server instead";
    let is_absent = ["", "0", "-1", "null", "false"].contains(&text.trim());
    let (problem, advice) = match plain(name).as_str() {
        _ if is_absent => return Ok(()),
        "type" if COLLECTION_TYPES.contains(&plain(text).as_str()) => {
            ("the value would be stored as text", FROM_REDIS)
        }
        "db" | "database" => ("the key would be stored in database 0", FROM_REDIS),
        "encoding" if plain(text) != "base64" => return Ok(()),
        "encoding" | "base64" => (
            "the value would stay in base64",
            r#"write it as {"b64":".."} in JSON"#,
        ),
        "type" => return Ok(()),
        _ => (
            "the key would never expire",
            "replace it by expires_ms, in milliseconds since 1970",
        ),
    };
    Err(RecordError::Foreign(format!(
        "'{name}' is {text}, but {problem}: {advice}, or remove '{name}' if that is meant"
    )))
}

fn is_key_or_value(name: &str) -> bool {
    name.eq_ignore_ascii_case("key") || name.eq_ignore_ascii_case("value")
}

/// A name in lower case, without the signs between its words.
fn plain(name: &str) -> String {
    let letters = name.chars().filter(char::is_ascii_alphanumeric);
    letters.map(|letter| letter.to_ascii_lowercase()).collect()
}
