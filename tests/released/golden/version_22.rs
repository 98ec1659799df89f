//! What cluster version 22 has added to the messages of the planner. No release has written these
//! yet, so their bytes stand here.

use palisade_control::{Border, Decision, LoadReport, RangeLoad, Reason, ResourceUse};
use palisade_map::Change;

use super::control::{NODE, RANGE};

#[test]
fn extension_follows_the_released_bytes_of_a_report() {
    let plain = RangeLoad { range: RANGE, ..RangeLoad::default() };
    let without = LoadReport { ranges: vec![plain; 2], ..LoadReport::default() };
    let mut with = without.clone();
    with.usage = Some(ResourceUse {
        shard_cpu_us: 3,
        run_queue_us: 4,
        process_cpu_us: 5,
        cpu_limit_us: 6,
        disk_us: 7,
        overhead_us: 8,
    });
    with.ranges[0].client_node = Some(NODE);
    with.ranges[1].borders = vec![Border { key: b"k".into(), percent_below: 50 }];
    let extension = [1, 3, 4, 5, 6, 7, 8, 2, 1, 0xac, 2, 0, 0, 1, 1, b'k', 50];
    let bytes = [&without.to_bytes()[..], &extension].concat();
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
