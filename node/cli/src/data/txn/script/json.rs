//! Transactions in JSON.

use kelp_client::Expiry;
use kelp_command::json_bytes::JsonBytes;
use kelp_transfer::record::bytes_of;
use serde::Deserialize;

use super::{Expected, LineError, Script, Step, Test};
use crate::data::expire::parse_ttl;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct JsonScript {
    #[serde(default, rename = "if")]
    tests: Vec<JsonTest>,
    #[serde(default)]
    then: Vec<JsonStep>,
    #[serde(default, rename = "else")]
    otherwise: Vec<JsonStep>,
}

/// A key and exactly one of the other fields.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct JsonTest {
    key: JsonBytes,
    value: Option<JsonBytes>,
    revision: Option<u64>,
    exists: Option<bool>,
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum JsonStep {
    Put(JsonBytes, JsonBytes),
    Get(JsonBytes),
    Del(JsonBytes),
    DelRange(JsonBytes, JsonBytes),
    Expire(JsonBytes, String),
    Persist(JsonBytes),
}

pub(super) fn parse(text: &[u8]) -> Result<Script, String> {
    let script: JsonScript =
        serde_json::from_slice(text).map_err(|error| format!("not a transaction: {error}"))?;
    let steps = |steps: Vec<JsonStep>| steps.into_iter().map(step).collect::<Result<_, _>>();
    let tests = script.tests.into_iter().map(test);
    Ok(Script {
        tests: tests.collect::<Result<_, _>>()?,
        then: steps(script.then).map_err(|error: LineError| error.to_string())?,
        otherwise: steps(script.otherwise).map_err(|error| error.to_string())?,
    })
}

fn test(test: JsonTest) -> Result<Test, String> {
    let bytes = |bytes| bytes_of(bytes).map_err(|error| error.to_string());
    let expected = match (test.value, test.revision, test.exists) {
        (Some(value), None, None) => Expected::Value(bytes(value)?),
        (None, Some(revision), None) => Expected::Revision(revision),
        (None, None, Some(true)) => Expected::Exists,
        (None, None, Some(false)) => Expected::Absent,
        _ => return Err("\"if\": give a key and one of value, revision and exists".to_owned()),
    };
    let key = bytes(test.key)?;
    Ok(Test { key, expected })
}

fn step(step: JsonStep) -> Result<Step, LineError> {
    Ok(match step {
        JsonStep::Put(key, value) => Step::Put {
            key: bytes_of(key)?,
            value: bytes_of(value)?,
        },
        JsonStep::Get(key) => Step::Get {
            key: bytes_of(key)?,
        },
        JsonStep::Del(key) => Step::Delete {
            key: bytes_of(key)?,
        },
        JsonStep::Expire(key, duration) => Step::Expire {
            key: bytes_of(key)?,
            expiry: Expiry::After(parse_ttl(&duration)?),
        },
        JsonStep::Persist(key) => Step::Expire {
            key: bytes_of(key)?,
            expiry: Expiry::Never,
        },
        JsonStep::DelRange(start, end) => Step::DeleteRange {
            start: bytes_of(start)?,
            end: bytes_of(end)?,
        },
    })
}
