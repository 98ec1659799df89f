//! Tests of nodes that are added to the cluster.

use super::*;

#[test]
fn client_connects_to_a_node_that_was_added() {
    let mut cluster = Cluster::new(Mode::Raft);
    let mut later = cluster.router.topology().clone();
    let added = NodeAddress { node: NodeId(3), client: vec![([127, 0, 0, 1], 7003).into()] };
    later.nodes.push(added.clone());
    let effects = cluster.answer(999, Outcome::RangeMap(later.to_bytes()));
    assert_eq!(effects, [RouterEffect::Connect(node(3))]);
    assert_eq!(cluster.router.topology().nodes.last(), Some(&added));
    assert_eq!(cluster.answer(999, Outcome::RangeMap(later.to_bytes())), []);
}
