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

#[test]
fn client_follows_no_hint_to_a_removed_node() {
    let mut cluster = Cluster::new(Mode::Raft);
    let (_, request) = sent(cluster.start(get()));
    let to_old = Rejection::NotServing { hint: Some(node(2)) };
    assert_eq!(sent(cluster.reject(request.request_id, to_old)).0, node(2));
    let mut later = cluster.router.topology().clone();
    let mut old = later.ranges.nodes()[2].clone();
    (old.version, old.is_removed) = (2, true);
    later.ranges.install(&palisade_control::MapUpdate::Node(old));
    cluster.answer(999, Outcome::RangeMap(later.to_bytes()));
    let (to, request) = sent(cluster.start(get()));
    assert_eq!(to, node(0));
    assert_eq!(sent(cluster.reject(request.request_id, to_old)).0, node(0));
}
