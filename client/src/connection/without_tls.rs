//! Takes the place of `tls` in a build without the feature `tls`.

use std::convert::Infallible;
use std::future::Ready;
use std::io;

use crate::transport::BoxStream;

/// TLS for a connection. It cannot be made, because the feature `tls` of this crate is off.
#[derive(Clone, Debug)]
pub struct Tls(Infallible);

impl Tls {
    pub(super) fn connect(&self, _: &str, _: BoxStream) -> Ready<io::Result<BoxStream>> {
        match self.0 {}
    }
}

pub(super) fn is_fault(_: &io::Error) -> bool {
    false
}

pub(super) fn text(error: &io::Error) -> String {
    error.to_string()
}
