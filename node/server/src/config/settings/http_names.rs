//! Reads the further names of the HTTP port.

use super::ValueReader;
use crate::ports::http::hosts::host_of;

pub(super) fn read(values: &mut ValueReader<'_>) -> Vec<String> {
    let names = values.items("http-name", ',');
    for name in names.iter().filter(|name| host_of(name).is_none()) {
        let message = format!("'{name}' is not a host, as in kelp.example, 10.0.0.5 or [fd00::5]");
        values.problem("http-name", message);
    }
    names
}
