//! Commands of the group string.

use crate::table::commands;

commands! {
    "string":
}
