//! Commands of the group connection.

use crate::table::commands;

commands! {
    "connection":
}
