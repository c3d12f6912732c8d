//! Commands of the group server.

use crate::table::commands;

commands! {
    "server":
}
