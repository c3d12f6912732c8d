//! Certificates of a day, renewals that lose a name, and joined CAs.

use kelp_admin::certs::describe;
use rustix::process::Signal;

use super::*;

#[test]
fn a_certificate_of_a_day_is_no_warning_but_a_renewal_that_loses_a_name_is() {
    let host = Host::new();
    host.certify("ca", "--days 1 --host db.example --host 10.0.0.1");
    let (mut node, mut log) = host.start("--dir data --certs ca1", &[]);
    host.run("put key value");
    let status = host.run("status");
    assert!(!status.contains("certificate"), "{status}");

    let mut renew = |flags: &str, out: &str| {
        host.run(&format!("certs issue --ca-dir ca {flags} --out {out}"));
        for file in ["node.key", "node.crt"] {
            fs::copy(host.path(out).join(file), host.path("ca1").join(file)).unwrap();
        }
        node.signal(Signal::HUP);
        node.until("read the certificates again")
    };
    log += &renew("--like ca1 --days 1", "same");
    assert!(!log.contains("the certificate of this node"), "{log}");
    assert!(!log.contains("lacks names"), "{log}");
    let log = renew("--node 1 --host 10.0.0.1", "fewer");
    let warning = log.lines().find(|line| line.contains("lacks names"));
    assert!(warning.unwrap_or_default().contains("db.example"), "{log}");
}

#[test]
fn a_certificate_is_issued_like_a_bundle_or_a_file() {
    let host = Host::new();
    host.certify("ca", "--host db.example");
    host.run("certs issue --ca-dir ca --client app --out app");
    let names = |file: &str| describe(&host.path(file)).unwrap().names;
    host.run("certs issue --ca-dir ca --like app --out app2");
    assert_eq!(names("app2/client.crt"), names("app/client.crt"));
    host.run("certs issue --ca-dir ca --like ca1/node.crt --node 2 --out n2");
    assert!(names("n2/node.crt")[0].starts_with("n2."));
    assert_eq!(names("n2/node.crt")[1..], names("ca1/node.crt")[1..]);
    for (like, reason) in [("ca/ca.crt", "a CA"), ("app --host a", "a client's")] {
        let line = format!("certs issue --ca-dir ca --out none --like {like}");
        host.check(&line, 2, reason);
    }
}

#[test]
fn two_cas_without_a_line_end_between_them_are_both_read() {
    let host = Host::new();
    host.certify("ca", "");
    host.certify("other", "");
    let _node = host.start("--dir data --certs ca1", &[]);
    let read = |name: &str| fs::read_to_string(host.path(name).join("ca.crt")).unwrap();
    for order in [["ca", "other"], ["other", "ca"]] {
        let joined = order.map(|name| read(name).trim().to_owned()).concat();
        fs::write(host.path("both.crt"), joined).unwrap();
        host.run("--ca both.crt --cert ca1/node.crt --key ca1/node.key put key value");
    }
}
