//! Logs in with redis-rs at each port that is given. The user `app` has the password in `PASSWORD`.

use std::env;
use std::error::Error;

use redis::{Client, Commands, RedisResult};

#[expect(
    clippy::disallowed_methods,
    reason = "a password must not be in the process list"
)]
fn main() -> Result<(), Box<dyn Error>> {
    let password = env::var("PASSWORD")?;
    for port in env::args().skip(1) {
        for protocol in ["resp2", "resp3"] {
            let connect = |password: &str| {
                let address =
                    format!("redis://app:{password}@127.0.0.1:{port}/3?protocol={protocol}");
                Client::open(address)?.get_connection()
            };
            let mut connection = connect(&password)?;
            let () = connection.set("app:k", protocol)?;
            assert_eq!(connection.get::<_, String>("app:k")?, protocol);
            let other: RedisResult<Option<String>> = connection.get("other");
            assert_eq!(other.expect_err("it is refused").code(), Some("NOPERM"));
            assert!(connect("wrong").is_err(), "a wrong password is accepted");
        }
        println!("redis-rs: logged in on port {port}");
    }
    Ok(())
}
