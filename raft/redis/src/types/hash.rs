//! Commands of the group hash.

use crate::table::commands;

commands! {
    "hash":
}
