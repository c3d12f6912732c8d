//! The table of `kelp status`.

use comfy_table::{Table, presets};

use super::{ClusterView, NodeView, milliseconds, or_dash, percent};

const COLUMNS: [&str; 13] = [
    "NODE",
    "ROLE",
    "STATE",
    "CLIENT",
    "LAST LOG",
    "APPLIED",
    "LAG",
    "HEARTBEAT",
    "RTT",
    "LOST",
    "CLOCK",
    "SERVES",
    "VERSION",
];

/// The columns that a narrow table lacks; the first goes first.
const OPTIONAL: [&str; 6] = ["LOST", "APPLIED", "RTT", "HEARTBEAT", "CLOCK", "LAST LOG"];

impl ClusterView {
    /// A table with a one-line summary above it.
    pub fn table(&self) -> String {
        self.table_within(usize::MAX)
    }

    /// Like [`ClusterView::table`], with fewer columns and wrapped text to fit `width`.
    pub fn table_within(&self, width: usize) -> String {
        let mut lines = Vec::new();
        for omitted in 0..=OPTIONAL.len() {
            lines = self.lines_without(&OPTIONAL[..omitted]);
            if lines.iter().all(|line| line.chars().count() <= width) {
                break;
            }
        }
        let text = format!("{}\n{}", self.headline(), self.notes());
        let text: String = text.lines().map(|line| wrapped(line, width)).collect();
        format!("{text}{}\n", lines.join("\n"))
    }

    fn lines_without(&self, omitted: &[&str]) -> Vec<String> {
        let kept = |cells: [String; COLUMNS.len()]| {
            let named = COLUMNS.into_iter().zip(cells);
            named
                .filter(|(name, _)| !omitted.contains(name))
                .map(|(_, cell)| cell)
                .collect::<Vec<_>>()
        };
        let mut table = Table::new();
        table
            .load_style(presets::NOTHING)
            .set_header(kept(COLUMNS.map(str::to_owned)));
        table.add_rows(self.nodes.iter().map(|node| kept(cells(node))));
        table
            .lines()
            .map(|line| line.trim_end().to_owned())
            .collect()
    }
}

fn cells(node: &NodeView) -> [String; COLUMNS.len()] {
    [
        node.id.to_string(),
        node.role.to_owned(),
        node.state.to_owned(),
        node.client.clone(),
        or_dash(node.last_log),
        or_dash(node.applied),
        or_dash(node.lag),
        node.heartbeat(),
        or_dash(node.round_trip_us.map(milliseconds)),
        or_dash(node.lost_permille.map(percent)),
        or_dash(node.clock_offset_ms.map(|offset| format!("{offset:+} ms"))),
        node.serves().to_owned(),
        or_dash(node.version.as_ref()),
    ]
}

/// Breaks a line at spaces, and indents what follows.
fn wrapped(line: &str, width: usize) -> String {
    let (mut text, mut column) = (String::new(), 0);
    for (at, word) in line.split(' ').enumerate() {
        let length = word.chars().count();
        if at > 0 {
            let fits = column + 1 + length <= width;
            text += if fits { " " } else { "\n  " };
            column = if fits { column + 1 } else { 2 };
        }
        text += word;
        column += length;
    }
    text + "\n"
}
