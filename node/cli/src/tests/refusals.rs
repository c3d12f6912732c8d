//! The advice for refusals fits the messages that the server sends.

use kelp_command::refusal::hint;
use kelp_redis::acl::{Action, Denial, Rights};
use kelp_server::access::AccessRefusal;

#[test]
fn the_messages_of_a_node_are_recognized() {
    let advice = |denial: Denial| {
        let refusal = Rights::none("ann").refusal(denial.into(), &mut |_| None);
        hint(&AccessRefusal::from(refusal).text()).unwrap()
    };
    for action in Action::ALL.iter().skip(Action::Status as usize) {
        assert!(advice(Denial::Command(action.name())).contains("role"));
    }
    assert!(advice(Denial::ALL_KEYS).contains("whoami"));
    assert!(advice(Denial::Key("k".into())).contains("whoami"));
    assert!(hint(&AccessRefusal::WrongLogin.text()).is_some());
    assert_eq!(hint("node 3 is the last voter"), None);
}
