//! Draws results as SVG, with one panel for each workload.

use super::report;
use super::results::Results;

/// Okabe and Ito's colours, which colour-blind readers can tell apart, with grey for their yellow.
const COLOURS: [&str; 8] = [
    "#009e73", "#0072b2", "#d55e00", "#000000", "#e69f00", "#cc79a7", "#56b4e9", "#888888",
];
const COLUMNS: usize = 3;
const PANEL_WIDTH: f64 = 322.0;
/// Space above the panels, for the title.
const HEADER_HEIGHT: f64 = 34.0;
/// Space above the content of a panel, for its name.
const NAME_HEIGHT: f64 = 28.0;
const BAR_LEFT: f64 = 88.0;
const BAR_LENGTH: f64 = 175.0;
const ROW_HEIGHT: f64 = 19.0;

/// Bar charts of the largest size.
pub fn bars(results: &Results, unit: &str) -> String {
    let keys = results.sizes.last().copied().unwrap_or_default();
    let panel_height = NAME_HEIGHT + ROW_HEIGHT * results.engines.len() as f64 + 14.0;
    let width = PANEL_WIDTH * COLUMNS as f64;
    let height = HEADER_HEIGHT + panel_height * results.workloads.len().div_ceil(COLUMNS) as f64;
    let mut svg = format!(
        "<svg xmlns='http://www.w3.org/2000/svg' width='{width}' height='{height}' \
         viewBox='0 0 {width} {height}' font-family='sans-serif' font-size='11'>\n\
         <rect width='100%' height='100%' fill='white'/>\n\
         <text x='12' y='22' font-size='15'>{}: {unit}</text>\n",
        report::size(keys)
    );
    for (place, workload) in results.workloads.iter().enumerate() {
        svg += &format!(
            "<g transform='translate({} {})'>\n\
             <text x='12' y='18' font-size='12' font-weight='bold'>{workload}</text>\n{}</g>\n",
            PANEL_WIDTH * (place % COLUMNS) as f64,
            HEADER_HEIGHT + panel_height * (place / COLUMNS) as f64,
            panel(results, workload, keys),
        );
    }
    svg + "</svg>\n"
}

/// A bar for each engine, as a share of the fastest.
fn panel(results: &Results, workload: &'static str, keys: u64) -> String {
    let fastest = results.fastest(workload, keys);
    let mut panel = String::new();
    for (place, engine) in results.engines.iter().enumerate() {
        let figure = results.median(workload, keys, engine);
        let share = figure
            .zip(fastest)
            .map_or(0.0, |(own, (_, fastest))| own.rate / fastest);
        let (y, length) = (NAME_HEIGHT + ROW_HEIGHT * place as f64, share * BAR_LENGTH);
        panel += &text(BAR_LEFT - 6.0, y + 11.0, "end", engine);
        panel += &format!(
            "<rect x='{BAR_LEFT}' y='{y}' width='{length:.1}' height='14' fill='{}'/>\n",
            COLOURS[place % COLOURS.len()]
        );
        let label = report::cell(figure);
        panel += &text(BAR_LEFT + length + 4.0, y + 11.0, "start", &label);
    }
    panel
}

fn text(x: f64, y: f64, anchor: &str, words: &str) -> String {
    format!("<text x='{x:.1}' y='{y:.1}' text-anchor='{anchor}'>{words}</text>\n")
}
