//! What cluster version 22 has added to the messages of the planner. No release has written these
//! yet, so their bytes stand here.

use palisade_control::{Decision, LoadReport, RangeLoad, Reason};
use palisade_map::Change;

use super::control::{NODE, RANGE};

#[test]
fn nodes_of_clients_follow_the_released_bytes_of_a_report() {
    let report = |nodes: [_; 2]| {
        let load = |client_node| RangeLoad { range: RANGE, client_node, ..RangeLoad::default() };
        LoadReport { ranges: nodes.map(load).into(), ..LoadReport::default() }
    };
    let (without, with) = (report([None, None]), report([Some(NODE), None]));
    let bytes = [&without.to_bytes()[..], &[2, 1, 0xac, 2, 0]].concat();
    assert_eq!(with.to_bytes(), bytes);
    assert_eq!(LoadReport::from_bytes(&bytes), Ok(with));
}

#[test]
fn move_to_the_clients_keeps_its_bytes() {
    let (change, reason) = (Change::SetAutomatic(true), Reason::Clients(NODE));
    let decision = Decision { change, reason, proposed_us: 7 };
    let bytes = decision.to_bytes();
    assert!(bytes.ends_with(&[18, 0xac, 2, 7]), "{bytes:?}");
    assert_eq!(Decision::from_bytes(&bytes), Ok(decision));
}
