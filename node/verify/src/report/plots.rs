//! The plots of the report, as SVG. Their size does not grow with the number of calls.

use std::collections::{BTreeMap, BTreeSet};

use kelp_command::words::grouped;
use kelp_history::{Call, escape_html};

use crate::seconds;
use crate::verdict::{FaultLine, Found};

/// The area of the data, in the units of the view box.
const LEFT: f64 = 58.0;
const WIDTH: f64 = 930.0;
const TOP: f64 = 22.0;
const LATENCY_HEIGHT: f64 = 250.0;
const THROUGHPUT_HEIGHT: f64 = 140.0;
/// Below it, for the labels of the time axis.
const BOTTOM: f64 = 24.0;

/// The labels of the latency axis, a power of ten apart.
const DECADES: [&str; 6] = ["0.1 ms", "1 ms", "10 ms", "100 ms", "1 s", "10 s"];
const LATENCY_MIN: f64 = 1e-4;

/// The outcomes, as classes of the style sheet. The rare ones are drawn last.
const OUTCOMES: [&str; 3] = ["ok", "fail", "info"];

/// The most points of a line.
const BUCKETS_MAX: f64 = 150.0;

/// The mean width of a letter of a label, in a wide font.
const LETTER_WIDTH: f64 = 6.8;

pub(super) struct Plots<'a> {
    calls: &'a [Call],
    faults: &'a [FaultLine],
    /// The seconds that the time axis covers.
    span: f64,
}

impl<'a> Plots<'a> {
    pub(super) fn new(calls: &'a [Call], faults: &'a [FaultLine]) -> Self {
        let times = calls
            .iter()
            .map(began)
            .chain(faults.iter().map(|fault| fault.to_s));
        Self {
            calls,
            faults,
            span: times.fold(1.0, f64::max),
        }
    }

    /// A dot for each call, at its start. Dots that would cover each other are drawn once.
    pub(super) fn latency(&self, anomaly: Option<&Found>) -> String {
        let level = |decade: f64| TOP + LATENCY_HEIGHT * (1.0 - decade.clamp(0.0, 5.0) / 5.0);
        let place = |call: &Call| {
            Some((
                self.x(began(call)),
                level(((ended(call)? - began(call)).max(LATENCY_MIN) / LATENCY_MIN).log10()),
            ))
        };
        let mut parts: Vec<_> = (0..)
            .zip(DECADES)
            .map(|(decade, label)| grid_line(level(f64::from(decade)), label))
            .collect();
        for class in OUTCOMES {
            let places = self
                .calls
                .iter()
                .filter(|call| outcome(call) == class)
                .filter_map(place);
            let dots: BTreeSet<_> = places.map(|(x, y)| (whole(x), whole(y))).collect();
            let path: Vec<_> = dots.iter().map(|(x, y)| format!("M{x} {y}h0")).collect();
            parts.push(format!(
                "<path class=\"dots {class}\" d=\"{}\"/>",
                path.concat()
            ));
        }
        let proof = anomaly.iter().flat_map(|found| &found.calls);
        for (x, y) in proof.filter_map(|id| place(self.calls.get(id.get())?)) {
            parts.push(format!(
                "<circle class=\"marker\" cx=\"{x:.1}\" cy=\"{y:.1}\" r=\"6\"/>"
            ));
        }
        self.frame(
            "Latency of each call over time",
            LATENCY_HEIGHT,
            &parts.concat(),
        )
    }

    /// A line for each outcome, by the time of the replies.
    pub(super) fn throughput(&self) -> String {
        let bucket = round_up(self.span / BUCKETS_MAX).max(0.5);
        let mut counts: BTreeMap<_, f64> = BTreeMap::new();
        for call in self.calls {
            if let Some(end) = ended(call) {
                *counts
                    .entry((outcome(call), whole((end / bucket).floor())))
                    .or_default() += 1.0 / bucket;
            }
        }
        let step = round_up(counts.values().copied().fold(4.0, f64::max) / 4.0);
        let level = |rate: f64| TOP + THROUGHPUT_HEIGHT * (1.0 - rate / (4.0 * step));
        let marks = (0..=4).map(|mark| f64::from(mark) * step);
        let mut parts: Vec<_> = marks
            .map(|rate| grid_line(level(rate), &grouped(whole(rate))))
            .collect();
        for class in OUTCOMES {
            let point = |index: i32| {
                let rate = counts.get(&(class, index)).copied().unwrap_or_default();
                format!(
                    "{:.1},{:.1} ",
                    self.x((f64::from(index) + 0.5) * bucket),
                    level(rate)
                )
            };
            let points: String = (0..whole((self.span / bucket).floor()))
                .map(point)
                .collect();
            parts.push(format!(
                "<polyline class=\"line {class}\" points=\"{points}\"/>"
            ));
        }
        self.frame(
            "Calls per second over time",
            THROUGHPUT_HEIGHT,
            &parts.concat(),
        )
    }

    /// Puts the fault windows behind `data`, and the time axis below it.
    fn frame(&self, title: &str, height: f64, data: &str) -> String {
        let (mut parts, mut label_end) = (Vec::new(), 0.0);
        for fault in self.faults {
            let (from, to) = (self.x(fault.from_s), self.x(fault.to_s));
            let (width, text) = ((to - from).max(2.0), escape_html(&fault.text));
            parts.push(format!("<rect class=\"fault\" x=\"{from:.1}\" y=\"{TOP}\" width=\"{width:.1}\" height=\"{height}\"><title>{text}</title></rect>"));
            let half =
                LETTER_WIDTH * f64::from(u8::try_from(fault.kind.len()).unwrap_or(u8::MAX)) / 2.0;
            let middle = (from + width / 2.0).max(label_end + half);
            // A label may move a little. In a long run only some have space.
            if middle - half <= to {
                parts.push(label(middle, TOP - 7.0, "middle", &fault.kind));
                label_end = middle + half + LETTER_WIDTH;
            }
        }
        parts.push(data.to_owned());
        let step = round_up(self.span / 12.0).max(1.0);
        for time in (0..=12)
            .map(|mark| f64::from(mark) * step)
            .filter(|time| *time <= self.span)
        {
            parts.push(label(
                self.x(time),
                TOP + height + 17.0,
                "middle",
                &format!("{time:.0} s"),
            ));
        }
        svg(title, TOP + height + BOTTOM, &parts.concat())
    }

    fn x(&self, time: f64) -> f64 {
        LEFT + WIDTH * time / self.span
    }
}

/// The calls of a proof as bars. Only the order of their starts and ends is to scale.
pub(super) fn timeline(calls: &[&Call]) -> String {
    const ROW: f64 = 24.0;
    if calls.len() < 2 {
        return String::new();
    }
    let end = |call: &Call| call.ended().map_or(u64::MAX, |end| end.event);
    let events: BTreeSet<_> = calls
        .iter()
        .flat_map(|call| [call.began.event, end(call)])
        .collect();
    let ranks: BTreeMap<_, _> = events.into_iter().zip(0_u32..).collect();
    let last = f64::from(ranks.values().copied().max().unwrap_or_default().max(1));
    let x = |event| LEFT + WIDTH * f64::from(ranks[&event]) / last;
    let (mut parts, mut y) = (Vec::new(), 4.0);
    for call in calls {
        let (from, to) = (x(call.began.event), x(end(call)));
        let (class, text) = (outcome(call), escape_html(&call.to_string()));
        parts.push(label(LEFT - 8.0, y + 13.0, "end", &call.id.to_string()));
        parts.push(format!("<rect class=\"call {class}\" x=\"{from:.1}\" y=\"{y}\" width=\"{:.1}\" height=\"18\" rx=\"3\"><title>{text}</title></rect>", to - from));
        parts.push(label(from + 6.0, y + 13.0, "start", call.operation.kind()));
        y += ROW;
    }
    svg("The order of the calls of the proof", y, &parts.concat())
}

fn svg(title: &str, height: f64, body: &str) -> String {
    format!(
        "<div class=\"wide\"><svg role=\"img\" aria-label=\"{title}\" viewBox=\"0 0 1000 {height}\">{body}</svg></div>"
    )
}

fn grid_line(y: f64, text: &str) -> String {
    format!(
        "<path class=\"grid\" d=\"M{LEFT} {y:.1}h{WIDTH}\"/>{}",
        label(LEFT - 8.0, y + 4.0, "end", text)
    )
}

fn label(x: f64, y: f64, anchor: &str, text: &str) -> String {
    format!(
        "<text x=\"{x:.1}\" y=\"{y:.1}\" text-anchor=\"{anchor}\">{}</text>",
        escape_html(text)
    )
}

fn outcome(call: &Call) -> &'static str {
    call.end.as_ref().map_or("info", |end| end.outcome.kind())
}

fn began(call: &Call) -> f64 {
    seconds(call.began.time.as_nanos())
}

/// When its client stopped waiting.
fn ended(call: &Call) -> Option<f64> {
    call.end.as_ref().map(|end| seconds(end.at.time.as_nanos()))
}

/// The next of 1, 2, 5, 10, 20 and so on.
fn round_up(value: f64) -> f64 {
    let power = 10_f64.powf(value.log10().floor());
    [1.0, 2.0, 5.0]
        .into_iter()
        .map(|factor| factor * power)
        .find(|round| *round >= value)
        .unwrap_or(10.0 * power)
}

#[expect(
    clippy::cast_possible_truncation,
    reason = "the cast saturates, which only misplaces a mark"
)]
fn whole(value: f64) -> i32 {
    value.round() as i32
}
