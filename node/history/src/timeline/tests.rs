use bytes::Bytes;
use kelp_seams::Monotonic;

use super::*;
use crate::{Anomaly, CallId, Operation, ProcessId, Reply, Seen};

fn page() -> String {
    let history = History::new();
    let now = Monotonic::from_nanos;
    let key = Bytes::from_static(b"</script><b>");
    history.nemesis(now(500_000), "cut n1 n2", Mark::Begun);
    history.nemesis(now(600_000), "kill n3", Mark::Done);
    let call = history.invoke(
        now(1_500_000),
        ProcessId::new(7),
        None,
        Operation::Read { key },
    );
    history.ok(call, now(2_000_000), Reply::new(Seen::Value(None)));
    history.nemesis(now(3_000_000), "cut n1 n2", Mark::Ended);
    let refused = Refused {
        anomaly: Anomaly::StaleRead,
        call: Some(CallId::new(0)),
        reason: "it was <old>".to_owned(),
        neighbours: Vec::new(),
    };
    timeline(&history, "seed 5 & more", Some(&refused))
}

#[test]
fn a_page_is_self_contained() {
    let page = page();
    assert!(page.starts_with("<!doctype html>") && page.trim_end().ends_with("</html>"));
    assert!(!page.contains("{{") && !page.contains("http"));
    assert!(page.contains("<title>seed 5 &amp; more</title>"));
    assert!(page.contains("stale read: it was &lt;old&gt;"));
}

#[test]
fn history_text_is_escaped() {
    let page = page();
    assert_eq!(
        page.matches("</script>").count(),
        2,
        "the page has two scripts"
    );
    let start = page.split_once("application/json\">").unwrap().1;
    let data = start.split_once("</script>").unwrap().0;
    let data: serde_json::Value = serde_json::from_str(data).unwrap();
    assert_eq!(data["refused"], 0);
    assert_eq!(data["calls"][0]["from"], 1.5);
    assert_eq!(data["calls"][0]["to"], 2.0);
    assert!(
        data["calls"][0]["text"]
            .as_str()
            .unwrap()
            .contains("</script>")
    );
    assert_eq!(data["bands"][0]["to"], 3.0);
    assert_eq!(data["bands"][1]["from"], data["bands"][1]["to"]);
}
