//! The metrics that every Prometheus client reports about its process, under their usual names.

use kelp_command::system::{self, CpuTime};
use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;

use super::metrics::{Family, Kind, families};
use super::samples::{Samples, describe, number};

families! {
    pub(super),
    CPU = Counter "process_cpu_seconds_total" []
        "Processor time of the process, in user mode and in the kernel.";
    OPEN_FDS = Gauge "process_open_fds" [] "Open file descriptors.";
    MAX_FDS = Gauge "process_max_fds" [] "The limit of open file descriptors.";
    VIRTUAL_MEMORY = Gauge "process_virtual_memory_bytes" [] "The size of the address space.";
    RESIDENT_MEMORY = Gauge "process_resident_memory_bytes" [] "Memory that is not paged out.";
    START = Gauge "process_start_time_seconds" [] "When the process started, in Unix time.";
    THREADS = Gauge "process_threads" [] "Threads of the process.";
}

/// A figure that the system does not report has no sample.
pub(super) struct ProcessCollector {
    descriptions: Vec<Desc>,
    /// Read once: Linux derives it from the wall clock, and a change would look like a restart.
    start_seconds: Option<u64>,
}

impl ProcessCollector {
    pub(super) fn new() -> Self {
        Self {
            descriptions: ALL.iter().map(describe).collect(),
            start_seconds: system::start_seconds(),
        }
    }
}

impl Collector for ProcessCollector {
    fn desc(&self) -> Vec<&Desc> {
        self.descriptions.iter().collect()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let values = [
            (CPU, Some(CpuTime::own().total().as_secs())),
            (OPEN_FDS, system::descriptor_count()),
            (MAX_FDS, system::descriptor_limit()),
            (VIRTUAL_MEMORY, system::virtual_bytes()),
            (RESIDENT_MEMORY, system::resident_bytes()),
            (START, self.start_seconds),
            (THREADS, system::thread_count()),
        ];
        let samples = values.map(|(family, value)| Samples::optional(family, value.map(number)));
        samples.map(Samples::finish).into()
    }
}

#[cfg(test)]
mod tests {
    use kelp_seams::{Clock, SystemClock};

    use super::*;

    #[test]
    fn every_family_has_a_value_that_fits_this_process() {
        let families = ProcessCollector::new().collect();
        assert!(families.iter().all(|family| family.get_metric().len() == 1));
        let gauge = |name: &str| {
            let family = families.iter().find(|family| family.name() == name);
            family.unwrap().get_metric()[0].get_gauge().get_value()
        };
        assert!((3.0..=gauge("process_max_fds")).contains(&gauge("process_open_fds")));
        let resident = gauge("process_resident_memory_bytes");
        assert!((1e6..=gauge("process_virtual_memory_bytes")).contains(&resident));
        let now = number(SystemClock::new().wall().get() / 1_000);
        assert!((now - 86_400.0..=now + 1.0).contains(&gauge("process_start_time_seconds")));
    }
}
