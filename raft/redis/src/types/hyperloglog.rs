//! Commands of the group hyperloglog.

use crate::table::commands;

commands! {
    "hyperloglog":
}
