//! The metrics that every Prometheus client reports about its process, under their usual names.

use kelp_command::proc::{self, Stat};
use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use rustix::process::{Resource, getrlimit};

use super::metrics::{Family, Kind};
use super::samples::{Samples, describe, number};

/// How a value is read. `None` leaves its family out.
type Read = fn(&ProcessCollector, &Stat) -> Option<u64>;

const FAMILIES: [(Family, Read); 7] = [
    (
        family(
            "process_cpu_seconds_total",
            Kind::Counter,
            "Processor time of the process, in user mode and in the kernel.",
        ),
        |_, stat| Some(stat.cpu_time().as_secs()),
    ),
    (
        family("process_open_fds", Kind::Gauge, "Open file descriptors."),
        |_, _| proc::descriptor_count(),
    ),
    (
        family(
            "process_max_fds",
            Kind::Gauge,
            "The limit of open file descriptors.",
        ),
        |_, _| getrlimit(Resource::Nofile).current,
    ),
    (
        family(
            "process_virtual_memory_bytes",
            Kind::Gauge,
            "The size of the address space.",
        ),
        |_, stat| Some(stat.virtual_bytes),
    ),
    (
        family(
            "process_resident_memory_bytes",
            Kind::Gauge,
            "Memory that is not paged out.",
        ),
        |_, _| proc::resident_bytes(),
    ),
    (
        family(
            "process_start_time_seconds",
            Kind::Gauge,
            "When the process started, in Unix time.",
        ),
        |collector, _| collector.start_seconds,
    ),
    (
        family("process_threads", Kind::Gauge, "Threads of the process."),
        |_, stat| Some(stat.thread_count),
    ),
];

const fn family(name: &'static str, kind: Kind, help: &'static str) -> Family {
    Family {
        name,
        help,
        kind,
        labels: &[],
    }
}

/// Reads the families from `/proc`. Without it, there are none.
pub(super) struct ProcessCollector {
    descriptions: Vec<Desc>,
    /// Read once: Linux derives it from the wall clock, and a change would look like a restart.
    start_seconds: Option<u64>,
}

impl ProcessCollector {
    pub(super) fn new() -> Self {
        Self {
            descriptions: FAMILIES
                .iter()
                .map(|(family, _)| describe(family))
                .collect(),
            start_seconds: Stat::own().and_then(|stat| stat.start_seconds()),
        }
    }
}

impl Collector for ProcessCollector {
    fn desc(&self) -> Vec<&Desc> {
        self.descriptions.iter().collect()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let Some(stat) = Stat::own() else {
            return Vec::new();
        };
        let samples = |(family, read): (Family, Read)| {
            Samples::optional(family, read(self, &stat).map(number)).finish()
        };
        FAMILIES.into_iter().map(samples).collect()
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
