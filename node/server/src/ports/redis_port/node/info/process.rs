//! The INFO fields about the process and its machine. Unknown figures are left out.

use std::time::Duration;

use kelp_command::system::{self, CpuTime};

use super::human;

pub(super) fn cpu() -> Vec<String> {
    let time = CpuTime::own();
    vec![cpu_line("user", time.user), cpu_line("sys", time.system)]
}

pub(super) fn memory() -> Vec<String> {
    let fields = [
        ("used_memory_rss", system::resident_bytes()),
        ("used_memory_peak", system::peak_resident_bytes()),
        ("total_system_memory", system::machine_bytes()),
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
