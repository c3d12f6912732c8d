//! `report.html`: one file without scripts. All text from the history is escaped.

mod plots;

use std::collections::BTreeMap;

use kelp_command::words::{counted, grouped};
use kelp_history::{Call, History, escape_html};

use crate::verdict::{FaultLine, Found, Verdict};
use plots::Plots;

const STYLE: &str = include_str!("report/style.css");

/// Renders the page. `verdict` is that of `history`.
pub fn report(verdict: &Verdict, history: &History) -> String {
    let word = verdict.conclusion.name();
    let facts = format!(
        "{} · seed {} · {} · {}",
        verdict.target,
        verdict.seed,
        counted(verdict.calls, "call"),
        counted(verdict.faults.len(), "fault")
    );
    let header = format!(
        "<header><p class=\"name\">kelp verify</p><h1><span class=\"verdict {word}\">{word}</span> <span class=\"summary\">{}</span></h1><p>{}</p></header>",
        escape_html(&verdict.summary()),
        escape_html(&facts)
    );
    let sections = history.with_calls(|calls| {
        let plots = Plots::new(calls, &verdict.faults);
        let anomalies = verdict.anomalies.iter().enumerate();
        [
            section(
                "Anomalies",
                &anomalies
                    .map(|(place, found)| anomaly(found, calls, place == 0))
                    .collect::<String>(),
            ),
            section("In doubt", &list(&verdict.doubts)),
            section(
                "Latency of each call",
                &format!(
                    "{}{}",
                    legend(verdict),
                    plots.latency(verdict.anomalies.first())
                ),
            ),
            section("Calls per second", &plots.throughput()),
            section(
                "Longest pause of writes, by kind of fault",
                &pauses(verdict),
            ),
            section("Faults", &faults(verdict)),
            section("Workloads", &workloads(verdict)),
            section("Not tested", &list(&verdict.untested)),
        ]
    });
    format!(
        "<!doctype html>\n<html lang=\"en\"><head><meta charset=\"utf-8\">\
         <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\
         <title>{word}: kelp verify</title><style>\n{STYLE}</style></head>\n<body>{header}\n<main>{}</main></body></html>\n",
        sections.concat()
    )
}

/// Nothing if `body` is empty.
fn section(title: &str, body: &str) -> String {
    if body.is_empty() {
        return String::new();
    }
    format!("<section><h2>{title}</h2>{body}</section>\n")
}

fn anomaly(found: &Found, calls: &[Call], is_open: bool) -> String {
    let proof: Vec<_> = found
        .calls
        .iter()
        .filter_map(|id| calls.get(id.get()))
        .collect();
    let lines = found.proof.iter().map(|line| tag("li", line));
    format!(
        "<details{}><summary>{} in {}</summary>{}{}<ul class=\"proof\">{}</ul></details>",
        if is_open { " open" } else { "" },
        tag("strong", found.name),
        escape_html(&found.workload),
        tag("p", &found.reason),
        plots::timeline(&proof),
        lines.collect::<String>()
    )
}

fn legend(verdict: &Verdict) -> String {
    let keys = [
        ("ok", "succeeded", true),
        ("fail", "refused, not executed", true),
        ("info", "outcome unknown", true),
        ("fault", "fault", !verdict.faults.is_empty()),
        (
            "marker",
            "anomaly",
            verdict
                .anomalies
                .first()
                .is_some_and(|found| !found.calls.is_empty()),
        ),
    ];
    let key =
        |(class, text, _): &(&str, &str, bool)| format!("<li><i class=\"{class}\"></i>{text}</li>");
    let shown: Vec<_> = keys
        .iter()
        .filter(|(.., is_shown)| *is_shown)
        .map(key)
        .collect();
    format!("<ul class=\"legend\">{}</ul>", shown.concat())
}

fn pauses(verdict: &Verdict) -> String {
    let mut kinds: BTreeMap<&str, (&FaultLine, usize)> = BTreeMap::new();
    for fault in &verdict.faults {
        let (longest, count) = kinds.entry(&fault.kind).or_insert((fault, 0));
        *count += 1;
        if fault.pause_s > longest.pause_s {
            *longest = fault;
        }
    }
    let mut rows: Vec<_> = kinds.into_values().collect();
    rows.sort_by(|one, other| other.0.pause_s.total_cmp(&one.0.pause_s));
    let scale = rows
        .first()
        .map_or(1.0, |(fault, _)| fault.pause_s.max(1.0));
    let rows = rows.iter().map(|(fault, count)| {
        let bar = format!(
            "<td class=\"bar\"><i style=\"width:{:.1}%\"></i></td>",
            100.0 * fault.pause_s / scale
        );
        [
            tag("td", &fault.kind),
            number(count),
            number(format!("{:.2} s", fault.pause_s)),
            bar,
            tag("td", &fault.text),
        ]
        .concat()
    });
    table(
        &[
            "Kind",
            "#Faults",
            "#Longest pause",
            "",
            "The fault that caused it",
        ],
        rows,
    )
}

fn faults(verdict: &Verdict) -> String {
    let rows = verdict.faults.iter().map(|fault| {
        [
            number(format!("{:.1} s", fault.from_s)),
            number(format!("{:.1} s", fault.to_s - fault.from_s)),
            tag("td", &fault.text),
            tag("td", fault.effect.as_deref().unwrap_or("none visible")),
            number(format!("{:.2} s", fault.pause_s)),
        ]
        .concat()
    });
    table(
        &["#At", "#For", "Fault", "Effect", "#Pause of writes"],
        rows,
    )
}

fn workloads(verdict: &Verdict) -> String {
    let rows = verdict.workloads.iter().map(|line| {
        let counts = [
            line.ok,
            line.refused,
            line.unknown,
            line.checked,
            line.skipped_keys,
        ];
        tag("td", &line.name) + &counts.map(|count| number(grouped(count))).concat()
    });
    table(
        &[
            "Workload",
            "#Succeeded",
            "#Refused",
            "#Unknown",
            "#Checked",
            "#Skipped keys",
        ],
        rows,
    )
}

/// A heading that starts with `#` is that of numbers. Without rows there is no table.
fn table(headings: &[&str], rows: impl Iterator<Item = String>) -> String {
    let rows: Vec<_> = rows.map(|cells| format!("<tr>{cells}</tr>\n")).collect();
    if rows.is_empty() {
        return String::new();
    }
    let heading = |text: &&str| match text.strip_prefix('#') {
        Some(text) => format!("<th class=\"number\">{text}</th>"),
        None => tag("th", text),
    };
    let headings: String = headings.iter().map(heading).collect();
    format!(
        "<div class=\"wide\"><table><thead><tr>{headings}</tr></thead><tbody>{}</tbody></table></div>",
        rows.concat()
    )
}

fn list(items: &[String]) -> String {
    let items: String = items.iter().map(|item| tag("li", item)).collect();
    if items.is_empty() {
        items
    } else {
        format!("<ul>{items}</ul>")
    }
}

fn tag(name: &str, text: &str) -> String {
    format!("<{name}>{}</{name}>", escape_html(text))
}

fn number(value: impl std::fmt::Display) -> String {
    format!("<td class=\"number\">{value}</td>")
}
