//! Starts what shows a node to its operators: the metrics, the history and the parts of a console.

use std::sync::Arc;

use kelp_storage::Seams;
use tokio::task::JoinHandle;

use super::Core;
use crate::node::NodeOptions;
use crate::observe::history::History;
use crate::observe::{NodeSources, Observer};
use crate::ports::http::ConsoleParts;
use crate::ports::redis_port::command_names;
use crate::ports::services::Services;

impl Core {
    /// Sets up the metrics, and adds the task that records their history to `writers`.
    pub(super) fn start_observer(
        &self,
        options: &NodeOptions,
        seams: &Seams,
        writers: &mut Vec<JoinHandle<()>>,
    ) -> (Observer, Arc<History>) {
        let observer = Observer::new(
            NodeSources {
                raft: self.replica.raft.clone(),
                database: self.database.clone(),
                book: self.links.book(),
                heartbeats: Arc::clone(&self.heartbeats),
                alarms: Arc::clone(&self.alarms),
                outbox: self.replica.proposer.metrics(),
                disk_space: Arc::clone(&self.disk.disk_space),
                comparison: Arc::clone(&self.comparison),
                memory: Arc::clone(&self.memory),
                backups: Arc::clone(&self.backups),
                material: options.material.clone(),
                clock: Arc::clone(&seams.clock),
            },
            command_names(),
        );
        let history = History::new(observer.clone());
        let recording = Arc::clone(&history).record(Arc::clone(&self.replica));
        writers.push(self.vitals.spawn("history", recording));
        (observer, history)
    }

    /// What the console needs. `names` are those of the option `http-name`.
    pub(super) fn console_parts(
        &self,
        services: &Arc<Services>,
        history: Arc<History>,
        names: Vec<String>,
        seams: &Seams,
    ) -> ConsoleParts {
        ConsoleParts {
            node: Arc::clone(&services.port),
            services: Arc::clone(services),
            address: self.addresses.http,
            names,
            rng: Arc::clone(&seams.rng),
            heartbeats: Arc::clone(&self.heartbeats),
            history,
        }
    }
}
