//! Typed tables whose schema lies in a range of its own.
//!
//! The client counts its uses in real time, so the tests repeat a put until the table is busy.

use palisade::{BlockingClient, ClientError, Index, Table};
use palisade_map::Change;
use palisade_simulator::World;
use palisade_wire::{Mode, Operation, READ_LEASE_US, RangeId};

use crate::support::{
    SECOND_US,
    database::{connect, requests_to, with_world},
    plans,
};

type Scores = Table<u32, u32, BlockingClient>;

const SCHEMA_KEY: &[u8] = b"scores\0\x02";
const FIRST_ENTRY_KEY: &[u8] = b"scores\0\x03";
const SCORE: Index<u32, u32, u32> = Index::new("score", |_, score| *score);

fn database() -> BlockingClient {
    let mut world = plans::filled(plans::parameters(Mode::Raft));
    for key in [SCHEMA_KEY, FIRST_ENTRY_KEY] {
        let known = world.latest_ranges().find(key);
        let (range, version, shards) = (known.range, known.version, [known.members[0].shard; 2]);
        let split = Change::Split { range, version, key: key.into(), shards, is_chosen: true };
        let control = world.await_leader(RangeId::CONTROL);
        world.send(control, Operation::Control(split.to_bytes()));
        assert!(world.wait_for(10 * SECOND_US, |it: &World| it.latest_ranges().is_retired(range)));
        plans::settle(&mut world);
    }
    connect(world)
}

/// Returns the number of requests of a put in which the range of the schema takes part.
fn schema_requests_of_put(scores: &Scores) -> u64 {
    let before = requests_to(SCHEMA_KEY);
    scores.put(1, &u32::try_from(before).unwrap()).unwrap();
    requests_to(SCHEMA_KEY) - before
}

/// Puts until 20 puts in a row have left out the range of the schema.
fn make_busy(scores: &Scores) {
    assert!(schema_requests_of_put(scores) > 0);
    assert!((0..10_000).any(|_| (0..20).all(|_| schema_requests_of_put(scores) == 0)));
}

/// Drops the schema, and returns how long that has taken, in microseconds.
fn drop_schema(db: &BlockingClient) -> u64 {
    let start_us = with_world(|world| world.now_us());
    db.delete(SCHEMA_KEY).unwrap();
    with_world(|world| world.now_us()) - start_us
}

#[test]
fn put_into_a_busy_table_sends_nothing_to_the_range_of_its_schema() {
    for indexes in [&[][..], &[&SCORE as _]] {
        let db = database();
        let scores: Scores = Table::open_with(&db, "scores", indexes).unwrap();
        make_busy(&scores);
        assert!(drop_schema(&db) < READ_LEASE_US + SECOND_US / 10);
        let refused = scores.put(2, &2).unwrap_err();
        assert!(refused.to_string().contains("was dropped"), "{refused}");
        assert_eq!(scores.get(2), Ok(None));
    }
}

#[test]
fn schema_of_a_table_that_is_not_busy_changes_at_once() {
    let db = database();
    let scores: Scores = Table::open(&db, "scores").unwrap();
    assert!((0..50).all(|_| schema_requests_of_put(&scores) > 0));
    assert!(drop_schema(&db) < SECOND_US / 10);
}

#[test]
fn error_of_a_body_is_not_derived_from_a_lease_that_has_ended() {
    for other_keys in [&[][..], &["other"]] {
        let db = database();
        make_busy(&Table::open(&db, "scores").unwrap());
        drop_schema(&db);
        let result = db.run(|tx| {
            tx.get_many(other_keys.iter().copied())?;
            tx.get_leased(SCHEMA_KEY)?.map_or(Ok(()), |_| Err(ClientError::Closed))
        });
        assert_eq!(result, Ok(()));
    }
}
