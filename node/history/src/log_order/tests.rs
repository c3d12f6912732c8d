mod anomalies;
mod cluster;
mod draws;
mod expiry;
mod scans;
mod scenario;
mod stale;
mod valid;
