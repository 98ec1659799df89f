//! Which directories suffice, and which replica is read.

use palisade_legacy::{LegacyError, read_cluster};

use crate::written::{END, MEMBERS, Node, PART, STATE, field, put, shown};

/// Returns a node of a cluster of `nodes`. Each log is known to its peers by the node's number.
fn node_of(nodes: u16, number: u16, incarnation: u64) -> Node {
    let mut record = [&incarnation.to_le_bytes()[..], &(nodes - 1).to_le_bytes()].concat();
    for peer in (0..nodes).filter(|peer| *peer != number) {
        record.extend(addresses(&[peer]).iter().chain(&u64::from(peer).to_le_bytes()));
    }
    let mut node = Node::new(number);
    node.record(STATE, u32::MAX, (1, 0), 0, &[record, vec![0, 0]].concat());
    node
}

/// Returns nodes whose range 1 has elected a leader.
fn cluster<const N: usize>() -> [Node; N] {
    std::array::from_fn(|number| {
        let mut node = node_of(N as u16, number as u16, number as u64);
        node.entry(1, (1, 1), &[]);
        node
    })
}

fn addresses(nodes: &[u16]) -> Vec<u8> {
    nodes.iter().flat_map(|node| u32::from(*node).to_le_bytes()).collect()
}

fn read(nodes: &[&Node]) -> Result<String, LegacyError> {
    let paths: Vec<_> = nodes.iter().map(|node| node.path().to_owned()).collect();
    read_cluster(&paths).map(|contents| shown(&contents))
}

fn refusal(nodes: &[&Node]) -> String {
    read(nodes).unwrap_err().to_string()
}

#[test]
fn later_term_wins_over_longer_log() {
    let [mut stale, mut recent, behind] = cluster();
    stale.entry(1, (1, 2), &put(1, "a", "dropped")).entry(1, (1, 3), &put(2, "b", "dropped"));
    recent.entry(1, (2, 2), &put(3, "c", "3"));
    for nodes in [[&stale, &recent], [&recent, &stale], [&behind, &recent]] {
        assert_eq!(read(&nodes).unwrap(), "c=3");
    }
}

#[test]
fn entries_that_a_chain_has_dropped_with_a_member_are_left_out() {
    let mut nodes = cluster::<3>();
    nodes.iter_mut().for_each(|node| _ = node.entry(2, (1, 1), &put(1, "a", "1")));
    nodes[0].entry(2, (1, 2), &put(2, "b", "2"));
    assert_eq!(read(&nodes.each_ref()).unwrap(), "a=1 b=2", "a restart would commit it");
    nodes[2].record(STATE, 2, (2, 0), 0, &addresses(&[1, 2]));
    assert_eq!(read(&nodes.each_ref()).unwrap(), "a=1");
}

#[test]
fn at_most_one_node_is_left_out() {
    let [a, b, c, d, _] = cluster();
    assert!(read(&[&a, &b, &c, &d]).is_ok());
    assert!(refusal(&[&a, &b, &c]).contains("nodes 3, 4 are left out"));
    assert!(read(&cluster::<1>().each_ref()).is_ok());
}

#[test]
fn node_that_has_lost_its_log_does_not_count() {
    let [behind, ..] = cluster::<3>();
    for lost in [node_of(3, 1, 77), Node::new(1)] {
        assert!(refusal(&[&behind, &lost]).contains("node 0 knows another log of node 1"));
    }
    assert!(refusal(&[&Node::new(1)]).contains("none of these nodes has ever served"));
}

#[test]
fn only_voter_of_a_range_is_not_left_out() {
    let [mut a, b, c] = cluster();
    let joint = [&[1, 0][..], &addresses(&[2]), &[3, 0], &addresses(&[0, 1, 2]), &[0, 0]].concat();
    a.record(MEMBERS, 1, (1, 2), 0, &joint);
    assert!(refusal(&[&a, &b]).contains("range 1 was replicated by node 2 alone"));
    assert!(read(&[&a, &c]).is_ok());
}

#[test]
fn last_member_of_a_chain_is_not_left_out_after_a_checkpoint_of_the_map() {
    let [mut a, b, c] = cluster();
    // One range: number 2, a chain in epoch 2, of all keys, on the nodes 1 and 2.
    let map = [vec![4], field([1, 2, 1, 2, 0, 0, 2, 1, 0, 2, 0])].concat();
    a.record(PART, 0, (1, 2), 0, &[]).record(END, 0, (1, 2), 1, &map);
    assert!(read(&[&a, &b]).is_ok());
    // Node 1 is removed from range 2 in epoch 2.
    a.entry(0, (1, 3), &[0, 2, 2, 1]);
    assert!(refusal(&[&a, &b]).contains("range 2 was replicated by node 2 alone"));
    assert!(read(&[&a, &c]).is_ok());
}

#[test]
fn key_in_two_ranges_is_refused() {
    let [mut node] = cluster();
    node.entry(1, (1, 2), &put(1, "a", "1")).entry(2, (1, 1), &put(2, "a", "2"));
    assert!(refusal(&[&node]).contains("both hold the key b\"a\""));
}
