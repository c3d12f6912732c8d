//! Commands of the group bitmap.

use crate::table::commands;

commands! {
    "bitmap":
}
