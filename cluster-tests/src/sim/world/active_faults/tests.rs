use super::*;

const NODES: [NodeId; 3] = [NodeId::new(1), NodeId::new(2), NodeId::new(3)];

fn route(from: usize, to: usize) -> (Host, Host) {
    (Host::Node(NODES[from]), Host::Node(NODES[to]))
}

#[test]
fn a_node_reaches_whom_it_can_ask_and_hear() {
    for (cut, expected) in [
        (vec![], 3),
        (vec![route(0, 1)], 2),
        (vec![route(1, 0)], 2),
        (vec![route(1, 2), route(2, 1)], 3),
        (vec![route(0, 1), route(2, 0)], 1),
    ] {
        assert_eq!(reached(NODES[0], &NODES, &cut), expected, "{cut:?}");
    }
}

#[test]
fn marks_name_few_routes_and_count_many() {
    let few = ActiveFault::Cut(vec![route(0, 1), route(1, 0)]);
    assert_eq!(few.to_string(), "cut n1>n2 n2>n1");
    let many = ActiveFault::Cut(vec![route(0, 1); NAMED_ROUTES_MAX + 1]);
    assert_eq!(many.to_string(), "cut 9 ways");
}
