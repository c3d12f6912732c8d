//! Writes what Prometheus and Grafana need to watch a development cluster.
//!
//! ```text
//! DIR/monitoring/prometheus.yml  rules.yml  targets.json   Prometheus reads the last again by itself
//! DIR/monitoring/grafana.ini     provisioning/  dashboards/
//! DIR/monitoring/series/         grafana/                  their data
//! ```

use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use kelp_command::files;
use kelp_command::words::for_shell;
use serde_json::{Value, json};

use super::cluster_file::ClusterFile;
use super::layout::Layout;
use super::ports::address;

const RULES: &str = include_str!("../../../../deploy/prometheus/rules/kelp.yml");
const CLUSTER_PAGE: &str = include_str!("../../../../deploy/grafana/dashboards/kelp-cluster.json");
const NODE_PAGE: &str = include_str!("../../../../deploy/grafana/dashboards/kelp-node.json");

/// Paths in it are relative to the file. The dashboards assume this interval.
const PROMETHEUS: &str = "\
global:
  scrape_interval: 5s
  evaluation_interval: 5s
rule_files: [rules.yml]
scrape_configs:
  - job_name: kelp
    file_sd_configs:
      - files: [targets.json]
        refresh_interval: 5s
";

/// The monitoring files of one cluster. Both servers get ports of the cluster's range, because their
/// packages start services on the usual ones.
pub(crate) struct Monitoring {
    folder: PathBuf,
    prometheus_port: u16,
    grafana_port: u16,
}

impl Monitoring {
    /// Takes the two ports below that of the console.
    pub(super) fn new(layout: &Layout, console_port: u16) -> Self {
        Self {
            folder: layout.monitoring(),
            prometheus_port: console_port - 1,
            grafana_port: console_port - 2,
        }
    }

    /// Writes all files but the targets. They are not synced, because each start writes them.
    pub(super) fn write(&self) -> io::Result<()> {
        for (name, text) in [
            ("prometheus.yml", PROMETHEUS),
            ("rules.yml", RULES),
            ("grafana.ini", &self.grafana_settings()),
            ("dashboards/kelp-cluster.json", CLUSTER_PAGE),
            ("dashboards/kelp-node.json", NODE_PAGE),
            // JSON is YAML, and has a library that escapes it.
            (
                "provisioning/datasources/kelp.yaml",
                &self.source().to_string(),
            ),
            (
                "provisioning/dashboards/kelp.yaml",
                &self.provider().to_string(),
            ),
        ] {
            let path = self.folder.join(name);
            files::create_directory(path.parent().expect("it is in the folder"))?;
            files::create(&path)?.write_all(text.as_bytes())?;
        }
        Ok(())
    }

    /// Writes the nodes that Prometheus scrapes.
    pub(super) fn write_targets(&self, cluster: &ClusterFile) -> io::Result<()> {
        let nodes = cluster.nodes.iter();
        let groups =
            nodes.map(|node| json!({"targets": [node.http], "labels": {"instance": node.name}}));
        let text = groups.collect::<Value>().to_string();
        files::write_atomically(&self.folder.join("targets.json"), text.as_bytes())
    }

    /// The commands that start Prometheus and Grafana.
    pub(super) fn commands(&self) -> [String; 2] {
        let path = |name: &str| for_shell(self.folder.join(name).display());
        [
            format!(
                "prometheus --config.file={} --storage.tsdb.path={} --web.listen-address={}",
                path("prometheus.yml"),
                path("series"),
                address(self.prometheus_port),
            ),
            format!("grafana server --config {}", path("grafana.ini")),
        ]
    }

    pub(super) fn grafana_url(&self) -> String {
        format!("http://{}", address(self.grafana_port))
    }

    fn grafana_settings(&self) -> String {
        // Without the triple quotes, a `#` or `;` would start a comment.
        let path = |name: &str| format!(r#""""{}""""#, self.folder.join(name).display());
        // Grafana stops a bundled plugin to update it. A plain user cannot replace that of a package,
        // and would be left without the data source.
        format!(
            "[paths]\ndata = {}\nlogs = {}\nplugins = {}\nprovisioning = {}\n\n\
             [server]\nhttp_addr = 127.0.0.1\nhttp_port = {}\n\n\
             [plugins]\npreinstall_auto_update = false\n\n\
             [auth.anonymous]\nenabled = true\norg_role = Viewer\n\n\
             [dashboards]\ndefault_home_dashboard_path = {}\n",
            path("grafana"),
            path("grafana/log"),
            path("grafana/plugins"),
            path("provisioning"),
            self.grafana_port,
            path("dashboards/kelp-cluster.json"),
        )
    }

    fn source(&self) -> Value {
        json!({"apiVersion": 1, "datasources": [{
            "name": "Prometheus",
            "uid": "prometheus",
            "type": "prometheus",
            "access": "proxy",
            "url": format!("http://{}", address(self.prometheus_port)),
            "isDefault": true,
            "jsonData": {"timeInterval": "5s"},
        }]})
    }

    fn provider(&self) -> Value {
        json!({"apiVersion": 1, "providers": [{
            "name": "kelp",
            "folder": "Kelp",
            "type": "file",
            "options": {"path": without_variables(&self.folder.join("dashboards"))},
        }]})
    }
}

/// In provisioning files, a single `$` starts the name of a variable.
fn without_variables(path: &Path) -> String {
    path.display().to_string().replace('$', "$$")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grafana_finds_its_files_below_any_path() {
        let folder = tempfile::tempdir().unwrap();
        let layout = Layout::new(&folder.path().join("a #1; $b"));
        let monitoring = Monitoring::new(&layout, 4809);
        monitoring.write().unwrap();
        let read = |path: &Path| String::from_utf8(files::read(path, 1 << 20).unwrap()).unwrap();
        let settings = read(&layout.monitoring().join("grafana.ini"));
        assert!(settings.contains("\nhttp_port = 4807\n"), "{settings}");
        assert!(settings.contains("[plugins]\npreinstall_auto_update = false\n"));
        let path_of = |key: &str| {
            let (_, rest) = settings.split_once(&format!("\n{key} = ")).unwrap();
            PathBuf::from(rest.split(r#"""""#).nth(1).unwrap())
        };
        assert_eq!(read(&path_of("default_home_dashboard_path")), CLUSTER_PAGE);
        let provisioned = |kind: &str| {
            let text = read(&path_of("provisioning").join(kind).join("kelp.yaml"));
            serde_json::from_str::<Value>(&text).unwrap()
        };
        let url = &provisioned("datasources")["datasources"][0]["url"];
        assert_eq!(url, "http://127.0.0.1:4808");
        let pages = &provisioned("dashboards")["providers"][0]["options"]["path"];
        assert!(
            pages
                .as_str()
                .unwrap()
                .ends_with("/a #1; $$b/monitoring/dashboards")
        );
    }
}
