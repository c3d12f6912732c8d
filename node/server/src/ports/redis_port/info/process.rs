//! The INFO fields about the process and its machine. Without `/proc` they are left out.

use std::time::Duration;

use kelp_command::proc::{self, Stat};

use super::human;

pub(super) fn cpu() -> Vec<String> {
    let lines = |stat: Stat| {
        vec![
            cpu_line("user", stat.user_time),
            cpu_line("sys", stat.system_time),
        ]
    };
    Stat::own().map(lines).unwrap_or_default()
}

pub(super) fn memory() -> Vec<String> {
    let fields = [
        ("used_memory_rss", proc::resident_bytes()),
        ("used_memory_peak", proc::peak_resident_bytes()),
        ("total_system_memory", proc::machine_bytes()),
    ];
    let lines = fields.into_iter().filter_map(|(name, bytes)| {
        let bytes = bytes?;
        Some([
            format!("{name}:{bytes}"),
            format!("{name}_human:{}", human(bytes)),
        ])
    });
    lines.flatten().collect()
}

fn cpu_line(name: &str, time: Duration) -> String {
    format!(
        "used_cpu_{name}:{}.{:06}",
        time.as_secs(),
        time.subsec_micros()
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_have_six_decimals() {
        let line = cpu_line("user", Duration::from_millis(12_050));
        assert_eq!(line, "used_cpu_user:12.050000");
    }
}
