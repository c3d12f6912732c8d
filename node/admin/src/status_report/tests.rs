//! The report is read by other programs and by other versions.

use super::*;

const GOLDEN: &str = r#"{"cluster_id":"00112233445566778899aabbccddeeff","node":1,"role":"leader","term":3,"voted_for":1,"leader":1,"leader_contact_ms":40,"last_log":12,"committed":12,"applied":11,"chain_hash":"000102030405060708090a0b0c0d0e0f","stopping":false,"no_room":null,"sending":[{"to":3,"sent_bytes":5,"bytes":10}],"members":[{"id":1,"name":"n1","voter":true,"client":"127.0.0.1:4800","peer":"127.0.0.1:4801","http":"127.0.0.1:4802"}],"members_since":7,"members_changing":false,"heartbeats":[{"peer":2,"state":"arriving","age_ms":40,"round_trip_us":180,"lost_permille":10,"lost_there_permille":0,"clock_offset_ms":-1,"role":"follower","term":3,"committed":12,"applied":10,"sync_age_ms":7,"sync_p99_us":2048,"disk_free_bytes":1000000,"memory_bytes":50000,"version":"0.1.0"}],"quarantined":[{"node":3,"reason":"corrupt","file":"000012.sst","offset":4096,"fault":"a block does not match its check","found_at_ms":1796083200000}],"hears_leader":true,"answering":[1,2],"links":[{"peer":2,"reached":true,"error":null},{"peer":3,"reached":false,"error":"dialling took too long"}],"disk_full":false,"certificate_left_s":86400,"access":{"open_users":[],"exposed":false,"open_clients":[]},"version":"0.4.0"}"#;

#[test]
fn the_report_is_the_golden_one_and_survives() {
    let report = StatusReport::decode(GOLDEN.as_bytes()).unwrap();
    assert_eq!(report.encode(), GOLDEN);
}

#[test]
fn fields_of_newer_nodes_are_ignored() {
    let newer = GOLDEN.replacen("{\"cluster_id\"", "{\"zone\":\"b\",\"cluster_id\"", 1);
    assert!(StatusReport::decode(newer.as_bytes()).is_ok());
}
