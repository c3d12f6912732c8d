//! What a node reports of its options and its certificate, so that members can be compared.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::certs::CertificateSummary;
use crate::config::options::OptionSpec;
use crate::config::quantity::parse_duration;

/// The text of an option that a node lacks.
pub(crate) const OFF: &str = "off";

/// The text of an option whose value is each node's own.
pub(crate) const ON: &str = "on";

/// The ports to which clients and load balancers move when another node fails.
const PORTS: [&str; 4] = ["resp", "resp_cluster", "resp_sentinel", "health"];

/// The options whose values must agree, each with the options of which it needs one to have an effect.
const VALUES: [(&str, &[&str]); 9] = [
    ("resp-outage", &["resp", "resp_cluster"]),
    ("resp-order", &["resp"]),
    ("sentinel-names", &["resp_sentinel"]),
    ("backup-every", &["backup_to"]),
    ("backup-keep", &["backup_to"]),
    ("insecure", &[]),
    ("heartbeat", &[]),
    ("election-min", &[]),
    ("election-max", &[]),
];

/// What clients and backups depend on when a node takes the place of another. It has no secret.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportedSetup {
    /// By their keys in the TOML file. Equal values have equal texts. An option that has no effect on
    /// this node, or that its release does not report, is absent.
    pub options: BTreeMap<String, String>,
    /// The hosts that were given for its certificate.
    pub hosts: Vec<String>,
}

impl ReportedSetup {
    /// `given` has the names and texts of flags, and `ports` the keys of the open ports.
    pub fn new(
        given: &[(String, String)],
        ports: &[String],
        certificate: &CertificateSummary,
    ) -> Self {
        Self {
            options: options(given, ports),
            hosts: certificate.given_hosts().map(str::to_owned).collect(),
        }
    }

    /// Whether its certificate has this host.
    pub(crate) fn names(&self, host: &str) -> bool {
        self.hosts.iter().any(|own| own == host)
    }
}

pub(crate) fn options(given: &[(String, String)], ports: &[String]) -> BTreeMap<String, String> {
    let find = |name: &str| Some(given.iter().find(|(own, _)| own == name)?.1.as_str());
    let presence = |is_on| if is_on { ON } else { OFF }.to_owned();
    let is_open = |key| ports.iter().any(|port| port == key);
    let mut options = BTreeMap::from(PORTS.map(|key| (key.to_owned(), presence(is_open(key)))));
    let has_outside_ca = find("client-certs").is_some_and(|path| !path.is_empty());
    options.insert("client_certs".to_owned(), presence(has_outside_ca));
    let target = find("backup-to").map_or(OFF, |target| target.trim_end_matches('/'));
    options.insert("backup_to".to_owned(), target.to_owned());
    for (name, needed) in VALUES {
        let spec = OptionSpec::find(name).expect("a test reads each of them");
        let has_effect = needed.is_empty() || needed.iter().any(|key| options[*key] != OFF);
        if let Some(text) = find(name).or(spec.default).filter(|_| has_effect) {
            options.insert(spec.key(), canonical(spec, text));
        }
    }
    options
}

/// One text for all spellings of a value.
fn canonical(spec: &OptionSpec, text: &str) -> String {
    match spec.value {
        "DURATION" => parse_duration(text).map_or_else(
            |_| text.to_owned(),
            |time| {
                let millis = time.as_millis();
                let units = [(3_600_000, "h"), (60_000, "m"), (1_000, "s")];
                let unit = units.into_iter().find(|(size, _)| millis % size == 0);
                let (size, unit) = unit.unwrap_or((1, "ms"));
                format!("{}{unit}", millis / size)
            },
        ),
        "BOOL" => matches!(text, "true" | "1" | "yes").to_string(),
        _ => {
            let mut items: Vec<_> = text.split(',').map(str::trim).collect();
            items.sort_unstable();
            items.join(",")
        }
    }
}
