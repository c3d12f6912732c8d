//! Asks nodes for their metrics, as Prometheus does.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use kelp_client::Transport;
use kelp_state::NodeId;
use kelp_test_kit::Metrics;
use serde::Serialize;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::sim::setup::{HTTP_PORT, address};
use crate::sim::world::World;
use crate::sim::{Failure, Host};

/// As in `deploy/prometheus/prometheus.yml`.
const INTERVAL: Duration = Duration::from_secs(5);

/// A node that has not answered by then is down.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(2);

/// The scraper's host, which no workload uses.
const HOST: Host = Host::Client(250);

/// Series over time.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct Sampled {
    /// Seconds between two samples.
    pub(crate) interval_seconds: u64,
    /// The sample after which the fault began.
    pub(crate) fault_after: usize,
    /// The number of samples.
    pub(crate) count: usize,
    /// Each series by its name and labels; a sample is absent while the node did not answer.
    pub(crate) series: BTreeMap<String, Vec<Option<f64>>>,
}

impl Sampled {
    /// No samples yet, with the given scrape interval.
    pub(crate) fn new(interval: Duration) -> Self {
        Self {
            interval_seconds: interval.as_secs(),
            ..Self::default()
        }
    }

    /// Begins the next sample.
    pub(crate) fn begin(&mut self) {
        self.count += 1;
    }

    /// Adds a node's metrics to the newest sample. `None` means that the node is down.
    pub(crate) fn add(&mut self, instance: &str, exposition: Option<&str>) {
        let up = if exposition.is_some() { 1.0 } else { 0.0 };
        self.put(format!("up{{job=\"kelp\",instance=\"{instance}\"}}"), up);
        let metrics = Metrics(exposition.unwrap_or_default().to_owned());
        for (series, value) in metrics.samples().filter(|(_, value)| value.is_finite()) {
            let (name, labels) = series.split_once('{').unwrap_or((series, "}"));
            let comma = if labels == "}" { "" } else { "," };
            let series = format!("{name}{{job=\"kelp\",instance=\"{instance}\"{comma}{labels}");
            self.put(series, value);
        }
    }

    /// The longest time for which a series of `metric` has been above `threshold` in every sample,
    /// up to the newest one.
    pub(super) fn time_above(&self, metric: &str, threshold: f64) -> Duration {
        let runs = self.series.iter().filter_map(|(series, values)| {
            let is_current = values.len() == self.count;
            let above = values.iter().rev();
            let above = above.take_while(|value| value.is_some_and(|value| value > threshold));
            (is_current && series.split('{').next() == Some(metric)).then(|| above.count())
        });
        let intervals = runs.max().unwrap_or(0).saturating_sub(1);
        Duration::from_secs(self.interval_seconds * intervals as u64)
    }

    /// All series up to the newest sample.
    #[must_use]
    pub(crate) fn finished(mut self) -> Self {
        for values in self.series.values_mut() {
            values.resize(self.count, None);
        }
        self
    }

    fn put(&mut self, series: String, value: f64) {
        let values = self.series.entry(series).or_default();
        values.resize(self.count - 1, None);
        values.push(Some(value));
    }
}

/// Samples a cluster.
pub(super) struct Scraper {
    transport: Arc<dyn Transport>,
    nodes: Vec<NodeId>,
    sampled: Sampled,
}

impl Scraper {
    pub(super) fn new(world: &World) -> Self {
        Self {
            transport: world.cluster.network().transport(HOST),
            nodes: world.cluster.ids(),
            sampled: Sampled::new(INTERVAL),
        }
    }

    /// Takes one sample and waits until the next one is due.
    pub(super) fn scrape(&mut self, world: &mut World) -> Result<(), Failure> {
        let due = world.cluster.now() + INTERVAL;
        self.sampled.begin();
        let (sender, receiver) = mpsc::channel();
        for node in &self.nodes {
            let (node, sender, transport) = (*node, sender.clone(), Arc::clone(&self.transport));
            world.cluster.clients().spawn(async move {
                let asked = ask(&*transport, address(node, HTTP_PORT));
                let answer = tokio::time::timeout(ANSWER_TIME_MAX, asked).await;
                drop(sender.send((node, answer.ok().flatten())));
            });
        }
        drop(sender);
        let mut answers = Vec::new();
        world.pass_until(ANSWER_TIME_MAX * 2, |_| {
            answers.extend(receiver.try_iter());
            answers.len() == self.nodes.len()
        })?;
        for (node, answer) in answers {
            self.sampled.add(&format!("n{node}"), answer.as_deref());
        }
        let left = due.saturating_duration_since(world.cluster.now());
        world.pass(left)
    }

    /// Marks the start of the fault.
    pub(super) fn mark_fault(&mut self) {
        self.sampled.fault_after = self.sampled.count;
    }

    pub(super) fn sampled(&self) -> &Sampled {
        &self.sampled
    }

    pub(super) fn into_samples(self) -> Sampled {
        self.sampled.finished()
    }
}

/// The text of `/metrics`, if the node gives it.
async fn ask(transport: &dyn Transport, address: SocketAddr) -> Option<String> {
    let mut stream = transport.connect(&address.to_string()).await.ok()?;
    let request = b"GET /metrics HTTP/1.1\r\nhost: kelp\r\nconnection: close\r\n\r\n";
    stream.write_all(request).await.ok()?;
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).await.ok()?;
    let answer = String::from_utf8(answer).ok()?;
    let (head, body) = answer.split_once("\r\n\r\n")?;
    head.starts_with("HTTP/1.1 200").then(|| body.to_owned())
}
