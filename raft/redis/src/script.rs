//! Commands of the group scripting.

use crate::table::commands;

commands! {
    "scripting":
}
