//! CONFIG SET appendfsync.

use super::*;

#[test]
fn the_sync_mode_is_set_in_order_and_reported() {
    let (cluster, mut wire) = alone();
    for (mode, relaxed) in [
        ("EverySec", Some("everysec")),
        ("no", Some("no")),
        ("always", None),
    ] {
        let commands = format!("CONFIG SET appendfsync {mode}\r\nCONFIG GET appendfsync\r\n");
        wire.send(commands.as_bytes());
        assert_eq!(wire.next().unwrap(), "OK");
        assert!(wire.next().unwrap().contains(&mode.to_lowercase()));
        assert_eq!(wire.ask("SET key value"), "OK");
        assert_eq!(cluster.report(0).unwrap().relaxed_sync.as_deref(), relaxed);
    }
    for (command, expected) in [
        ("CONFIG SET appendfsync often", "always, everysec or no"),
        ("CONFIG SET appendfsync", "wrong number of arguments"),
        ("CONFIG SET appendfsync no port 1", "immutable"),
    ] {
        let reply = wire.ask(command);
        assert!(
            reply.starts_with("-ERR") && reply.contains(expected),
            "{reply}"
        );
    }
}
