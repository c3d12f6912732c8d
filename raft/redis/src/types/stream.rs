//! Commands of the group stream.

use crate::table::commands;

commands! {
    "stream":
}
