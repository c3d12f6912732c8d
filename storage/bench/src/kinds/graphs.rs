//! Draws results as SVG, with one panel for each workload.

use super::cells::Workload;
use super::report;
use super::results::Results;

/// Okabe and Ito's colours, which colour-blind readers can tell apart, with grey for their yellow.
const COLOURS: [&str; 8] = [
    "#009e73", "#0072b2", "#d55e00", "#000000", "#e69f00", "#cc79a7", "#56b4e9", "#888888",
];
const COLUMNS: usize = 3;
const PANEL_WIDTH: f64 = 310.0;
/// Space above the panels, for the title and the legend.
const HEADER_HEIGHT: f64 = 56.0;
/// Space above the content of a panel, for its name.
const NAME_HEIGHT: f64 = 28.0;

/// Bar charts of the largest size.
pub fn bars(results: &Results) -> String {
    const LEFT: f64 = 76.0;
    const LENGTH: f64 = 175.0;
    const ROW: f64 = 19.0;
    let keys = results.sizes.last().copied().unwrap_or_default();
    let title = format!("Records per second at {}", report::size(keys));
    let height = NAME_HEIGHT + ROW * results.engines.len() as f64 + 14.0;
    document(results, &title, "", height, |workload| {
        let fastest = results.fastest(workload, keys, |_| true);
        let mut panel = String::new();
        for (place, engine) in results.engines.iter().enumerate() {
            let figure = results.median(workload, keys, engine);
            let share = figure
                .zip(fastest)
                .map_or(0.0, |(own, (_, fastest))| own.rate / fastest);
            let (y, length) = (NAME_HEIGHT + ROW * place as f64, share * LENGTH);
            panel += &text(LEFT - 6.0, y + 11.0, "end", engine);
            panel += &format!(
                "<rect x='{LEFT}' y='{y}' width='{length:.1}' height='14' fill='{}'/>\n",
                colour(place)
            );
            panel += &text(
                LEFT + length + 4.0,
                y + 11.0,
                "start",
                &report::cell(figure),
            );
        }
        panel
    })
}

/// Line charts of all sizes, at least two, with logarithmic axes.
pub fn lines(results: &Results) -> String {
    let mut legend = String::new();
    let step = PANEL_WIDTH * COLUMNS as f64 / results.engines.len() as f64;
    for (place, engine) in results.engines.iter().enumerate() {
        let x = 14.0 + step * place as f64;
        legend += &line(place, engine, &[(x, 42.0), (x + 26.0, 42.0)]);
        legend += &text(x + 34.0, 46.0, "start", engine);
    }
    let title = "Records per second by number of keys, on logarithmic axes";
    document(results, title, &legend, 270.0, |workload| {
        line_chart(results, workload)
    })
}

fn line_chart(results: &Results, workload: Workload) -> String {
    let rates = |engine| {
        let sizes = results.sizes.iter();
        sizes.filter_map(move |&keys| {
            Some((keys as f64, results.median(workload, keys, engine)?.rate))
        })
    };
    let all = results.engines.iter().flat_map(|engine| rates(engine));
    let x = Axis::around(
        results.sizes.iter().map(|&keys| keys as f64),
        50.0,
        PANEL_WIDTH - 16.0,
    );
    let y = Axis::around(all.map(|(_, rate)| rate), 240.0, NAME_HEIGHT + 4.0);
    let mut panel = String::new();
    for (at, label) in y.ticks() {
        panel += &format!("<path d='M{} {at:.1}H{}' stroke='#ddd'/>\n", x.start, x.end);
        panel += &text(x.start - 6.0, at + 4.0, "end", &label);
    }
    for (at, label) in x.ticks() {
        panel += &text(at, y.start + 16.0, "middle", &label);
    }
    // Backwards, so that the first engines are drawn on top.
    for (place, engine) in results.engines.iter().enumerate().rev() {
        let points: Vec<_> = rates(engine)
            .map(|(keys, rate)| (x.place(keys), y.place(rate)))
            .collect();
        panel += &line(place, engine, &points);
    }
    panel
}

/// A logarithmic axis from one power of ten to another.
pub struct Axis {
    lowest_power: i32,
    highest_power: i32,
    start: f64,
    end: f64,
}

impl Axis {
    /// The shortest axis that holds `values`, drawn from the coordinate `start` to `end`.
    pub fn around(values: impl Iterator<Item = f64>, start: f64, end: f64) -> Self {
        let powers: Vec<_> = values.map(f64::log10).collect();
        let lowest_power = powers
            .iter()
            .map(|power| power.floor() as i32)
            .min()
            .unwrap_or(0);
        let highest_power = powers
            .iter()
            .map(|power| power.ceil() as i32)
            .fold(lowest_power + 1, i32::max);
        Self {
            lowest_power,
            highest_power,
            start,
            end,
        }
    }

    pub fn place(&self, value: f64) -> f64 {
        let powers = f64::from(self.highest_power - self.lowest_power);
        let share = (value.log10() - f64::from(self.lowest_power)) / powers;
        self.start + share * (self.end - self.start)
    }

    /// The coordinate and label of each power of ten.
    pub fn ticks(&self) -> impl Iterator<Item = (f64, String)> {
        (self.lowest_power..=self.highest_power).map(|power| {
            let value = 10_f64.powi(power);
            let label = match power {
                6.. => format!("{}M", value / 1e6),
                3.. => format!("{}k", value / 1e3),
                _ => value.to_string(),
            };
            (self.place(value), label)
        })
    }
}

fn document(
    results: &Results,
    title: &str,
    legend: &str,
    panel_height: f64,
    panel: impl Fn(Workload) -> String,
) -> String {
    let workloads = results.workloads();
    let top = if legend.is_empty() {
        HEADER_HEIGHT - 22.0
    } else {
        HEADER_HEIGHT
    };
    let width = PANEL_WIDTH * COLUMNS as f64;
    let height = top + panel_height * workloads.len().div_ceil(COLUMNS) as f64;
    let mut svg = format!(
        "<svg xmlns='http://www.w3.org/2000/svg' width='{width}' height='{height}' \
         viewBox='0 0 {width} {height}' font-family='sans-serif' font-size='11'>\n\
         <rect width='100%' height='100%' fill='white'/>\n\
         <text x='12' y='22' font-size='15'>{title}</text>\n{legend}"
    );
    for (place, workload) in workloads.into_iter().enumerate() {
        svg += &format!(
            "<g transform='translate({} {})'>\n\
             <text x='12' y='18' font-size='12' font-weight='bold'>{}</text>\n{}</g>\n",
            PANEL_WIDTH * (place % COLUMNS) as f64,
            top + panel_height * (place / COLUMNS) as f64,
            workload.name(),
            panel(workload),
        );
    }
    svg + "</svg>\n"
}

/// Kelp's lines are solid, the others dashed.
fn line(place: usize, engine: &str, points: &[(f64, f64)]) -> String {
    let style = if report::is_kelp(engine) {
        "stroke-width='2.5'"
    } else {
        "stroke-width='1.5' stroke-dasharray='5 2'"
    };
    let points: Vec<_> = points
        .iter()
        .map(|(x, y)| format!("{x:.1},{y:.1}"))
        .collect();
    format!(
        "<polyline points='{}' fill='none' stroke='{}' {style}/>\n",
        points.join(" "),
        colour(place)
    )
}

fn text(x: f64, y: f64, anchor: &str, words: &str) -> String {
    format!("<text x='{x:.1}' y='{y:.1}' text-anchor='{anchor}'>{words}</text>\n")
}

fn colour(place: usize) -> &'static str {
    COLOURS[place % COLOURS.len()]
}
