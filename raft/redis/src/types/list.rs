//! Commands of the group list.

use crate::table::commands;

commands! {
    "list":
}
