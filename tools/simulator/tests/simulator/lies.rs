//! A node whose messages contradict the protocols does not stop the others.

use palisade_clock::{Interval, Now};
use palisade_simulator::{Parameters, Trace, World};

use crate::support::SECOND_US;

/// The last node's messages are altered, at random. All nodes crash and start again meanwhile, so
/// that what they have written is read as well.
fn alter_messages(seeds: &[u64]) {
    let now = Now { monotonic_us: 0, wall: Interval::around(0, 0) };
    let mut ignored = 0;
    for &seed in seeds {
        let parameters = Parameters {
            checkpoint_bytes: 2_000,
            snapshot_part_bytes: 500,
            ..Parameters::quiet(seed, 3, 1, 2, None)
        };
        let mut world = World::new(parameters, Trace::Off);
        world.run_for(2 * SECOND_US);
        world.lie(2);
        for round in 0..6 {
            world.run_for(2 * SECOND_US);
            world.crash(round % 3);
            world.run_for(SECOND_US);
            world.start(round % 3);
        }
        world.run_for(2 * SECOND_US);
        assert_eq!(world.shards().count(), 3, "seed {seed}: a node is down");
        ignored += world.shards().map(|(_, shard)| shard.status(now).invalid_messages).sum::<u64>();
    }
    assert!(ignored > seeds.len() as u64, "{ignored} messages were refused: the lies are too tame");
}

#[test]
fn altered_messages_of_a_member_stop_no_node() {
    // The last three alter the count of rows, or the term or index, of a snapshot.
    alter_messages(&[0, 1, 2, 3, 4, 5, 6, 7, 36, 125, 334]);
}

#[test]
#[ignore = "nightly"]
fn altered_messages_stop_no_node_over_many_seeds() {
    alter_messages(&(0..400).collect::<Vec<_>>());
}
