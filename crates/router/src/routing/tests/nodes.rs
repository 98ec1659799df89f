//! Tests of nodes that are added to the cluster, or that the client does not reach.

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
    later.ranges.install(&palisade_map::MapUpdate::Node(old));
    cluster.answer(999, Outcome::RangeMap(later.to_bytes()));
    let (to, request) = sent(cluster.start(get()));
    assert_eq!(to, node(0));
    assert_eq!(sent(cluster.reject(request.request_id, to_old)).0, node(1));
}

#[test]
fn idle_client_refreshes_periodically_and_when_a_connection_closes() {
    let mut cluster = Cluster::new(Mode::Raft);
    cluster.router.refresh_while_idle();
    let topology = Outcome::RangeMap(cluster.router.topology().to_bytes());
    let refreshed_us = |cluster: &mut Cluster| match &cluster.wait()[..] {
        [effect @ RouterEffect::Send { request, .. }] if is_refresh(effect) => {
            cluster.answer(request.request_id, topology.clone());
            cluster.now_us
        }
        other => panic!("{other:?}"),
    };
    assert_eq!(refreshed_us(&mut cluster), 10 * SECOND_US);
    cluster.step(RouterInput::Disconnected(node(0)));
    cluster.step(RouterInput::Disconnected(node(2)));
    assert_eq!(refreshed_us(&mut cluster), 10 * SECOND_US + 200_000);
    assert_eq!(refreshed_us(&mut cluster), 20 * SECOND_US + 200_000);
}

#[test]
fn client_searches_and_changes_addresses_only_of_nodes_without_a_connection() {
    let mut cluster = Cluster::new(Mode::Raft);
    let address = |port| ([127, 0, 0, 1], port).into();
    let first = [address(7001), address(9000)];
    cluster.step(RouterInput::Disconnected(node(0)));
    assert_eq!(cluster.router.addresses_to_search(&first), []);
    cluster.step(RouterInput::Disconnected(node(2)));
    assert_eq!(cluster.router.addresses_to_search(&first), [7000, 7002, 9000].map(address));
    let mut later = cluster.router.topology().clone();
    later.nodes.iter_mut().for_each(|known| known.client[0].port = 8000 + known.node.0);
    cluster.step(RouterInput::Found(Box::new(later.clone())));
    let known = [0, 1, 2].map(|at| cluster.router.topology().client_address(node(at)).unwrap());
    assert_eq!(known, [8000, 7001, 8002].map(address));
    // A tunnel does not show that the address works.
    cluster.step(RouterInput::Tunneled(node(1)));
    cluster.step(RouterInput::Found(Box::new(later)));
    assert_eq!(cluster.router.topology().client_address(node(1)), Some(address(8001)));
}
