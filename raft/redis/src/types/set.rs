//! Commands of the group set.

use crate::table::commands;

commands! {
    "set":
}
