//! What INFO says about the process.

use super::*;

#[test]
fn info_has_the_memory_and_processor_time_of_the_process() {
    let (_cluster, mut wire) = alone();
    let info = wire.ask("INFO");
    for name in [
        "used_cpu_sys",
        "used_memory_rss",
        "used_memory_peak_human",
        "total_system_memory",
    ] {
        assert!(info.contains(&format!("\n{name}:")), "{name} in {info}");
    }
}
