//! The files of the console, embedded from `node/console/page`.

use axum::http::Method;
use axum::http::header::CONTENT_TYPE;
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};

use crate::guard::is_read;
use crate::wrong_method;

const SCRIPT: &str = "text/javascript; charset=utf-8";

macro_rules! file {
    ($name:literal, $kind:expr) => {
        file!(concat!("/console/", $name), $name, $kind)
    };
    ($path:expr, $name:literal, $kind:expr) => {
        ($path, $kind, include_str!(concat!("../page/", $name)))
    };
}

/// Path, content type and text.
const FILES: &[(&str, &str, &str)] = &[
    file!("/", "index.html", "text/html; charset=utf-8"),
    file!("console.css", "text/css; charset=utf-8"),
    file!("api.js", SCRIPT),
    file!("bytes.js", SCRIPT),
    file!("changes.js", SCRIPT),
    file!("charts.js", SCRIPT),
    file!("commands.js", SCRIPT),
    file!("console.js", SCRIPT),
    file!("controls.js", SCRIPT),
    file!("dialog.js", SCRIPT),
    file!("dom.js", SCRIPT),
    file!("editor.js", SCRIPT),
    file!("events.js", SCRIPT),
    file!("format.js", SCRIPT),
    file!("items.js", SCRIPT),
    file!("keys.js", SCRIPT),
    file!("login.js", SCRIPT),
    file!("names.js", SCRIPT),
    file!("nodes.js", SCRIPT),
    file!("overview.js", SCRIPT),
    file!("poll.js", SCRIPT),
    file!("shards.js", SCRIPT),
    file!("slots.js", SCRIPT),
    file!("state.js", SCRIPT),
    file!("toast.js", SCRIPT),
    file!("usage.js", SCRIPT),
    file!("value.js", SCRIPT),
    file!("icon.svg", "image/svg+xml"),
];

/// The answer if the request's path is that of a file. The files hold no data and need no login.
pub fn console_file(head: &Parts) -> Option<Response> {
    let (_, kind, text) = FILES.iter().find(|(path, ..)| *path == head.uri.path())?;
    Some(if is_read(&head.method) {
        ([(CONTENT_TYPE, *kind)], *text).into_response()
    } else {
        wrong_method([&Method::GET])
    })
}
