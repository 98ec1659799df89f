//! The types, and the laws of their merge.

use fastrand::Rng;

use super::updated;
use crate::mergeable::{
    Document, Error, ReplicaId, Update,
    encoding::{decode, encode},
    update::Writer,
};

/// The updates of each type. The last list mixes the types in nested maps.
const TYPES: [fn(&mut Rng) -> Update; 5] = [
    |rng| Update::increment(rng.i64(-9..9)),
    |rng| Update::set([rng.u8(..3)]),
    |rng| Update::set_multi([rng.u8(..3)]),
    |rng| if rng.bool() { Update::insert([rng.u8(..3)]) } else { Update::remove([rng.u8(..3)]) },
    |rng| {
        let update = if rng.u8(..5) == 0 { Update::clear() } else { TYPES[rng.usize(..4)](rng) };
        update.at((0..rng.u8(..3)).map(|_| [rng.u8(..2)]))
    },
];

/// Returns all states that three replicas with random clocks reach in one random history.
fn reachable_states(rng: &mut Rng, random_update: fn(&mut Rng) -> Update) -> Vec<Document> {
    let mut replicas = vec![Document::default(); 3];
    let mut states = vec![Document::default()];
    for _ in 0..30 {
        let (at, earlier) = (rng.usize(..3), &states[rng.usize(..states.len())]);
        let (now_us, update) = (rng.u64(..100), random_update(rng));
        replicas[at] = match rng.u8(..6) {
            0 | 1 => replicas[at].merged(earlier),
            2 => updated(&replicas[at], at as u64, now_us, &update.observed(earlier)),
            _ => updated(&replicas[at], at as u64, now_us, &update),
        };
        states.push(replicas[at].clone());
    }
    states
}

#[test]
fn merge_is_commutative_associative_and_idempotent() {
    for seed in 0..100 {
        let rng = &mut Rng::with_seed(seed);
        let states = reachable_states(rng, TYPES[seed as usize % TYPES.len()]);
        for _ in 0..20 {
            let [a, b, c] = [(); 3].map(|()| &states[rng.usize(..states.len())]);
            let merged = a.merged(b);
            assert_eq!(encode(&merged), encode(&b.merged(a)), "seed {seed}");
            assert_eq!(merged.merged(c), a.merged(&b.merged(c)), "seed {seed}");
            assert_eq!(a.merged(a), *a, "seed {seed}");
            assert_eq!(merged.merged(b), merged, "seed {seed}");
            assert_eq!(decode(&"row".into(), Some(&encode(&merged))), Ok(merged), "seed {seed}");
        }
    }
}

fn first(update: &Update) -> Document {
    updated(&Document::default(), 1, 100, update)
}

/// Returns the merge of an update at replica 1 and a concurrent one at replica 2.
fn concurrently(base: &Document, one: &Update, other: &Update) -> Document {
    updated(base, 1, 200, one).merged(&updated(base, 2, 300, other))
}

#[test]
fn register_follows_causality_against_the_clocks() {
    let from_future = updated(&Document::default(), 1, 1 << 60, &Update::set("old"));
    let later = updated(&from_future, 2, 5, &Update::set("new"));
    assert_eq!(from_future.merged(&later).register().unwrap(), "new");
    // A value that lost against the old one does not return with the new one.
    let loser = updated(&Document::default(), 3, 900, &Update::set("loser"));
    assert_eq!(loser.merged(&from_future).register().unwrap(), "old");
    assert_eq!(loser.merged(&later).register().unwrap(), "new");
}

#[test]
fn multi_value_register_keeps_the_writes_that_were_not_observed() {
    let base = first(&Update::set_multi("base"));
    let both = concurrently(&base, &Update::set_multi("a"), &Update::set_multi("b"));
    assert_eq!(both.values(), ["a", "b"]);
    let stale = updated(&both, 1, 0, &Update::set_multi("c").observed(&base));
    assert_eq!(stale.values(), ["a", "b", "c"]);
    assert_eq!(updated(&stale, 1, 0, &Update::set_multi("d").observed(&both)).values(), ["c", "d"]);
}

#[test]
fn insert_wins_over_a_concurrent_removal() {
    let base = first(&Update::insert("tea").and(Update::insert("jam")));
    let merged = concurrently(&base, &Update::insert("tea"), &Update::clear());
    assert_eq!(merged.elements(), ["tea"]);
    assert!(merged.contains("tea") && !merged.contains("te") && !merged.contains("jam"));
}

#[test]
fn clear_keeps_the_share_of_a_replica_that_increments_concurrently() {
    let base = updated(&first(&Update::increment(5)), 2, 0, &Update::increment(70));
    assert_eq!(concurrently(&base, &Update::increment(1), &Update::clear()).counter(), 6);
    let cleared = updated(&base, 1, 0, &Update::clear().and(Update::increment(1)));
    assert_eq!(cleared.merged(&base).counter(), 1);
}

#[test]
fn types_of_one_key_are_independent() {
    let nested = Update::insert("tea").at(["b"]).at(["a"]);
    let merged = concurrently(&first(&nested), &Update::increment(2), &Update::set("text"));
    assert_eq!((merged.counter(), merged.register().unwrap()), (2, "text".into()));
    assert_eq!(merged.fields(), ["a"]);
    assert_eq!(merged.field("a").field("b").elements(), ["tea"]);
    let cleared = updated(&merged, 1, 0, &Update::clear().at(["a"]));
    assert_eq!((cleared.fields().len(), cleared.counter()), (0, 2));
}

#[test]
fn removed_elements_and_replaced_values_leave_no_metadata() {
    let mut document = Document::default();
    for round in 0..200_u8 {
        let writes = Update::insert([round]).and(Update::increment(1)).and(Update::set([round]));
        document =
            updated(&document, u64::from(round % 3), 0, &writes.and(Update::remove([round])));
    }
    assert_eq!((document.entries.len(), document.counter()), (3 + 1, 200));
    assert_eq!(encode(&updated(&document, 0, 0, &Update::clear())).len(), 3 + 3 * 16);
}

#[test]
fn overflow_is_refused_for_a_share_and_saturates_the_sum() {
    let most = Update::increment(i64::MAX);
    assert_eq!(concurrently(&Document::default(), &most, &most).counter(), i64::MAX);
    let writer = Writer { replica: ReplicaId(1), now_us: 0 };
    let at_the_end_of_time = updated(&Document::default(), 2, u64::MAX, &Update::set("last"));
    for mut document in [first(&most), at_the_end_of_time] {
        let result = Update::increment(1).apply(&"key".into(), &mut document, writer);
        assert_eq!(result, Err(Error::Overflow { key: "key".into() }));
    }
}
