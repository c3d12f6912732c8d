//! Reads the further names of the HTTP port.

use super::Reader;
use crate::ports::http::hosts::host_of;

impl Reader<'_> {
    pub(super) fn http_names(&mut self) -> Vec<String> {
        let names = self.items("http-name", ',');
        for name in names.iter().filter(|name| host_of(name).is_none()) {
            let message =
                format!("'{name}' is not a host, as in kelp.example, 10.0.0.5 or [fd00::5]");
            self.problem("http-name", message);
        }
        names
    }
}
