//! The parameters of a request. Values are bytes, because keys need not be text.

use std::collections::BTreeMap;
use std::str::FromStr;

use percent_encoding::percent_decode;

use crate::ApiError;

/// The parameters that a handler has not taken yet.
#[derive(Debug, Default)]
pub struct Query(BTreeMap<String, Vec<u8>>);

impl Query {
    /// Reads the text after `?`. A name without `=` has an empty value.
    pub(crate) fn parse(text: &str) -> Result<Self, ApiError> {
        let mut parameters = BTreeMap::new();
        for pair in text.split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let name = String::from_utf8_lossy(&decode(name)).into_owned();
            if parameters.contains_key(&name) {
                return Err(wrong(&name, "is given twice"));
            }
            parameters.insert(name, decode(value));
        }
        Ok(Self(parameters))
    }

    /// Takes a parameter.
    pub(crate) fn bytes(&mut self, name: &str) -> Option<Vec<u8>> {
        self.0.remove(name)
    }

    /// Takes a parameter that is a number or a text.
    pub fn parsed<T: FromStr>(&mut self, name: &str) -> Result<Option<T>, ApiError> {
        let Some(bytes) = self.bytes(name) else {
            return Ok(None);
        };
        match str::from_utf8(&bytes).map(str::parse) {
            Ok(Ok(value)) => Ok(Some(value)),
            _ => Err(wrong(name, "has an invalid value")),
        }
    }

    /// Refuses a parameter that was not taken: a misspelt condition must not be ignored.
    pub fn finish(&self) -> Result<(), ApiError> {
        let unknown = self.0.keys().next();
        unknown.map_or(Ok(()), |name| Err(wrong(name, "is unknown")))
    }
}

fn decode(text: &str) -> Vec<u8> {
    percent_decode(text.replace('+', " ").as_bytes()).collect()
}

fn wrong(name: &str, problem: &str) -> ApiError {
    ApiError::bad_request(format!("the parameter {name:?} {problem}"))
}

#[cfg(test)]
mod tests {
    use percent_encoding::{NON_ALPHANUMERIC, percent_encode};
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn parameters_are_taken_once_and_the_rest_is_refused() {
        let mut query = Query::parse("a=x+y%2B&&flag&n=7&bad=-1&other=").unwrap();
        assert_eq!(query.bytes("a").unwrap(), b"x y+");
        assert_eq!(query.bytes("flag").unwrap(), b"");
        assert_eq!(query.parsed::<u8>("n"), Ok(Some(7)));
        assert_eq!(query.parsed::<u8>("n"), Ok(None));
        let invalid = wrong("bad", "has an invalid value");
        assert_eq!(query.parsed::<u8>("bad"), Err(invalid));
        assert_eq!(query.finish(), Err(wrong("other", "is unknown")));
        let twice = Query::parse("a=1&%61=2").unwrap_err();
        assert_eq!(twice, wrong("a", "is given twice"));
    }

    proptest! {
        #[test]
        fn any_bytes_read_back(value in vec(any::<u8>(), 0..40)) {
            let text = format!("key={}", percent_encode(&value, NON_ALPHANUMERIC));
            let mut query = Query::parse(&text).unwrap();
            prop_assert_eq!(query.bytes("key"), Some(value));
            prop_assert_eq!(query.finish(), Ok(()));
        }
    }
}
