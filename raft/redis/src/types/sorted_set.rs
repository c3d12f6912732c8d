//! Commands of the group sorted-set.

use crate::table::commands;

commands! {
    "sorted-set":
}
