//! A node whose messages contradict the protocols does not stop the others.

use palisade_clock::{Interval, Now};
use palisade_simulator::{Parameters, Trace, World};

use crate::support::SECOND_US;

/// The last node's messages are altered, at random. All nodes crash and start again meanwhile, so
/// that what they have written is read as well.
#[test]
fn altered_messages_of_a_member_stop_no_node() {
    let now = Now { monotonic_us: 0, wall: Interval::around(0, 0) };
    let mut ignored = 0;
    for seed in 0..40 {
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
    assert!(ignored > 40, "{ignored} messages were refused: the lies are too tame");
}
