//! The verdict as lines for a terminal.

use std::fmt;

use kelp_command::words::counted;

use super::{Conclusion, FaultLine, Verdict};

/// The report has the proofs of further anomalies.
const PROOFS_SHOWN: usize = 1;

impl Verdict {
    /// The table of workloads, what was not tested, and the verdict last. The lines may contain
    /// text from a file or a server.
    pub fn lines(&self) -> Vec<String> {
        let row = |name: &str, [ok, refused, unknown, checked, skipped]: [&dyn fmt::Display; 5]| {
            format!("{name:<14}{ok:>9}{refused:>9}{unknown:>9}{checked:>9}{skipped:>14}")
        };
        let mut lines = vec![row(
            "workload",
            [&"ok", &"refused", &"unknown", &"checked", &"skipped keys"],
        )];
        for line in &self.workloads {
            lines.push(row(
                &line.name,
                [
                    &line.ok,
                    &line.refused,
                    &line.unknown,
                    &line.checked,
                    &line.skipped_keys,
                ],
            ));
        }
        lines.push(String::new());
        lines.extend(
            self.untested
                .iter()
                .map(|text| format!("not tested: {text}")),
        );
        lines.extend(self.doubts.iter().map(|text| format!("in doubt: {text}")));
        // The shortest proof comes last, next to the verdict.
        for (place, found) in self.anomalies.iter().enumerate().rev() {
            lines.push(format!(
                "{} in {}: {}",
                found.name, found.workload, found.reason
            ));
            if place < PROOFS_SHOWN {
                lines.extend(found.proof.iter().map(|call| format!("  {call}")));
            }
        }
        lines.push(format!("{}: {}", self.conclusion.name(), self.summary()));
        lines
    }

    /// A line for each fault.
    pub fn fault_lines(&self) -> Vec<String> {
        self.faults.iter().map(ToString::to_string).collect()
    }

    /// The main reason for the conclusion.
    pub(crate) fn summary(&self) -> String {
        match (self.anomalies.first(), self.doubts.first()) {
            (Some(found), _) => format!("{} in {}", found.name, found.workload),
            (None, Some(doubt)) => doubt.clone(),
            (None, None) => {
                let (calls, faults) = (
                    counted(self.calls, "call"),
                    counted(self.faults.len(), "fault"),
                );
                format!("no anomaly in {calls} under {faults}")
            }
        }
    }
}

impl Conclusion {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Valid => "valid",
            Self::Invalid => "invalid",
            Self::Unknown => "unknown",
        }
    }
}

impl fmt::Display for FaultLine {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (from, time) = (self.from_s, self.to_s - self.from_s);
        let effect = self.effect.as_deref().unwrap_or("no visible effect");
        write!(
            formatter,
            "{from:5.1} s  {} for {time:.1} s: {effect}; writes paused {:.2} s",
            self.text, self.pause_s
        )
    }
}
