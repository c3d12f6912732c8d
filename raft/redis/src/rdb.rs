//! Commands of the group generic.

use crate::table::commands;

commands! {
    "generic":
}
