//! An HTML timeline of a history: a row per process, bands for faults, the failing call marked.
//!
//! The page is self-contained. Text from the history is escaped here for HTML and for the script.

#[cfg(test)]
mod tests;

use serde::Serialize;

use super::call::{Call, Mark, Outcome};
use super::recorder::History;
use super::refused::Refused;

const PAGE: &str = include_str!("timeline/page.html");

#[derive(Serialize)]
struct Data {
    calls: Vec<Bar>,
    bands: Vec<Band>,
    /// The number of the refused call.
    refused: Option<usize>,
}

#[derive(Serialize)]
struct Bar {
    id: usize,
    process: u32,
    node: Option<u16>,
    kind: &'static str,
    outcome: &'static str,
    /// Milliseconds.
    from: f64,
    /// Milliseconds; none for a call that has no end.
    to: Option<f64>,
    text: String,
}

#[derive(Serialize)]
struct Band {
    text: String,
    kind: &'static str,
    from: f64,
    to: Option<f64>,
}

/// Renders a self-contained HTML page.
pub fn timeline(history: &History, title: &str, refused: Option<&Refused>) -> String {
    let data = Data {
        calls: history.with_calls(|calls| calls.iter().map(bar).collect()),
        bands: bands(history),
        refused: refused
            .and_then(|refused| refused.call)
            .map(super::call::CallId::get),
    };
    let data = serde_json::to_string(&data).expect("bars and bands are text and finite numbers");
    // The data must not be able to close the script element.
    let data = data.replace('<', "\\u003c");
    let verdict = refused.map_or_else(|| "Nothing is refused.".to_owned(), ToString::to_string);
    let mut page = String::with_capacity(PAGE.len() + data.len() + verdict.len());
    let mut rest = PAGE;
    for (place, text) in [
        ("{{title}}", escape_html(title)),
        ("{{heading}}", escape_html(title)),
        ("{{verdict}}", escape_html(&verdict)),
        ("{{data}}", data),
    ] {
        let (before, after) = rest.split_once(place).expect("the page has all places");
        page.push_str(before);
        page.push_str(&text);
        rest = after;
    }
    page.push_str(rest);
    page
}

fn bar(call: &Call) -> Bar {
    let outcome = call.end.as_ref().map(|end| &end.outcome);
    Bar {
        id: call.id.get(),
        process: call.process.get(),
        node: call.node.map(kelp_state::NodeId::get),
        kind: call.operation.kind(),
        outcome: outcome.map_or("info", Outcome::kind),
        from: millis(call.began.time),
        // A call of unknown outcome is drawn until its client stopped waiting.
        to: call.end.as_ref().map(|end| millis(end.at.time)),
        text: call.to_string(),
    }
}

/// One band from each start mark to the next end mark with the same text.
fn bands(history: &History) -> Vec<Band> {
    let mut bands: Vec<Band> = Vec::new();
    for mark in history.marks() {
        let at = millis(mark.at.time);
        let open = |band: &&mut Band| band.to.is_none() && band.text == mark.text;
        match mark.mark {
            Mark::Ended => {
                if let Some(band) = bands.iter_mut().find(open) {
                    band.to = Some(at);
                }
            }
            kind => bands.push(Band {
                from: at,
                to: (kind != Mark::Begun).then_some(at),
                kind: if kind == Mark::Skipped {
                    "skipped"
                } else {
                    "done"
                },
                text: mark.text,
            }),
        }
    }
    bands
}

/// Milliseconds with three decimal places.
fn millis(time: kelp_seams::Monotonic) -> f64 {
    let micros = u32::try_from(time.as_nanos() / 1_000).unwrap_or(u32::MAX);
    f64::from(micros) / 1_000.0
}

/// Escapes text for an element or a quoted attribute.
pub fn escape_html(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            '&' => escaped.push_str("&amp;"),
            '<' => escaped.push_str("&lt;"),
            '>' => escaped.push_str("&gt;"),
            '"' => escaped.push_str("&quot;"),
            character => escaped.push(character),
        }
    }
    escaped
}
