//! Commands of the group stream.

pub(crate) mod image;

use crate::table::commands;

commands! {
    "stream":
}
