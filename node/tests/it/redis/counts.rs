//! DBSIZE, and the counts of INFO and of the metrics.

use super::*;

#[test]
fn dbsize_is_exact_on_every_node_and_within_a_pipeline() {
    let (_cluster, mut wires) = three();
    for (at, number) in (0..30).map(|number| (number % 3, number)) {
        let lines =
            format!("DBSIZE; SET k{number} v; DBSIZE; MSET k0 w extra v; DBSIZE; DEL extra");
        let replies = format!(":{number}; OK; :{}; OK; :{}; :1", number + 1, number + 2);
        wires[at].check(&lines, &replies);
    }
    wires[0].check("SWAPDB 0 1; DBSIZE; SELECT 1; DBSIZE", "OK; :0; OK; :30");
    wires[1].check("DBSIZE; SELECT 1; PEXPIRE k0 1", ":0; OK; :1");
    wires[0].until("DBSIZE", ":29");
    wires[1].check("FLUSHALL; DBSIZE", "OK; :0");
}
