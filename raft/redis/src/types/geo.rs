//! Commands of the group geo.

use crate::table::commands;

commands! {
    "geo":
}
