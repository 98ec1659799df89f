//! Random updates, partitions and syncs, compared with a model that keeps every operation.

use std::{collections::BTreeSet, pin::pin};

use fastrand::Rng;
use futures_lite::future::poll_once;
use palisade_client::{Bytes, block_on};

use super::{TestReplica, database};
use crate::mergeable::{Document, Replica, Update, sync::sync};

const REPLICAS: usize = 4;
const KEYS: [&str; 4] = ["a", "b", "c", "d"];
const FIELDS: [&str; 2] = ["x", "y"];

/// The numbers of operations.
type Known = BTreeSet<u8>;

#[derive(Clone, Copy, PartialEq)]
enum Action {
    /// Changes the counter beside the fields, which is never cleared.
    Increment(i64),
    Set,
    SetMulti,
    Insert(u8),
    Remove(u8),
    Clear,
}

/// A register gets the number of the operation as its value.
struct Operation {
    place: (&'static str, &'static str),
    action: Action,
    /// The operations that its replica had received.
    past: Known,
}

impl Operation {
    fn update(&self, number: u8) -> Update {
        let update = match self.action {
            Action::Increment(amount) => return Update::increment(amount),
            Action::Set => Update::set([number]),
            Action::SetMulti => Update::set_multi([number]),
            Action::Insert(element) => Update::insert([element]),
            Action::Remove(element) => Update::remove([element]),
            Action::Clear => Update::clear(),
        };
        update.at([self.place.1])
    }

    fn cancels(&self, earlier: &Self) -> bool {
        let is_opposed = match (self.action, earlier.action) {
            (Action::Remove(removed), Action::Insert(inserted)) => removed == inserted,
            (later, earlier) => later == Action::Clear || later == earlier,
        };
        self.place == earlier.place && is_opposed
    }
}

struct World {
    rng: Rng,
    replicas: Vec<TestReplica>,
    operations: Vec<Operation>,
    /// The least that each replica must have received.
    known: [Known; REPLICAS],
}

impl World {
    /// Applies an operation, and records its number under another key in the same transaction.
    fn update(&mut self, at: usize) {
        let (rng, number) = (&mut self.rng, self.operations.len() as u8);
        let (amount, element) = (rng.i64(-9..9), rng.u8(..2));
        let [insert, remove] = [Action::Insert(element), Action::Remove(element)];
        let actions = [
            Action::Increment(amount),
            Action::Set,
            Action::SetMulti,
            insert,
            remove,
            Action::Clear,
        ];
        let action = rng.choice(actions).unwrap();
        let place = (rng.choice(KEYS).unwrap(), rng.choice(FIELDS).unwrap());
        let operation = Operation { place, action, past: self.check(at) };
        let updates = [(place.0, operation.update(number)), ("log", Update::insert([number]))];
        self.replicas[at].update_many(updates).unwrap();
        self.operations.push(operation);
        self.known[at].insert(number);
    }

    /// Runs a sync for some steps, with updates of both sides between them.
    fn sync(&mut self, pair: [usize; 2], max_steps: usize) {
        let both: Known = pair.iter().flat_map(|&at| self.check(at)).collect();
        let [one, other] = pair.map(|at| self.replicas[at].store.clone());
        let mut sync = pin!(sync(&one, &other, self.rng.usize(1..6)));
        for _ in 0..max_steps {
            if let Some(result) = block_on(poll_once(&mut sync)) {
                result.unwrap();
                return pair.into_iter().for_each(|at| self.known[at].extend(&both));
            }
            if max_steps < usize::MAX && self.rng.u8(..4) == 0 {
                let at = pair[self.rng.usize(..2)];
                self.update(at);
            }
        }
    }

    /// Compares a replica with the model, and returns the operations that it has received.
    fn check(&mut self, at: usize) -> Known {
        let mut documents = self.replicas[at].get_many(KEYS.into_iter().chain(["log"])).unwrap();
        let known: Known = documents.pop().unwrap().elements().iter().map(|it| it[0]).collect();
        assert!(known.is_superset(&self.known[at]), "an operation is lost");
        for (_, operation) in self.among(&known) {
            assert!(known.is_superset(&operation.past), "an operation lacks its causes");
        }
        for (key, document) in KEYS.into_iter().zip(documents) {
            let amounts = self.among(&known).map(|(_, operation)| match operation.action {
                Action::Increment(amount) if operation.place.0 == key => amount,
                _ => 0,
            });
            assert_eq!(document.counter(), amounts.sum::<i64>());
            for field in FIELDS {
                self.check_field(&known, (key, field), &document.field(field));
            }
        }
        self.known[at].clone_from(&known);
        known
    }

    fn check_field(&self, known: &Known, place: (&str, &str), field: &Document) {
        let here = Vec::from_iter(self.among(known).filter(|(_, it)| it.place == place));
        let [mut registers, mut values, mut elements] = [(); 3].map(|()| BTreeSet::new());
        for (number, operation) in &here {
            if here.iter().any(|(_, it)| it.past.contains(number) && it.cancels(operation)) {
                continue;
            }
            match operation.action {
                Action::Set => registers.insert(Bytes::from(vec![*number])),
                Action::SetMulti => values.insert(Bytes::from(vec![*number])),
                Action::Insert(element) => elements.insert(Bytes::from(vec![element])),
                _ => false,
            };
        }
        assert_eq!(field.values(), Vec::from_iter(values));
        assert_eq!(field.elements(), Vec::from_iter(elements));
        assert!(field.register().map_or(registers.is_empty(), |it| registers.contains(&it)));
    }

    fn among(&self, known: &Known) -> impl Iterator<Item = (u8, &Operation)> {
        known.iter().map(|&number| (number, &self.operations[usize::from(number)]))
    }

    /// Takes a few random steps, with syncs only within the two parts of a random partition.
    fn run_partitioned(&mut self) {
        let parts = [(); REPLICAS].map(|()| self.rng.bool());
        for _ in 0..12 {
            let pair = [(); 2].map(|()| self.rng.usize(..REPLICAS));
            if pair[0] == pair[1] || parts[pair[0]] != parts[pair[1]] {
                self.update(pair[0]);
            } else {
                let max_steps = self.rng.usize(1..12);
                self.sync(pair, max_steps);
            }
        }
    }

    /// Syncs along a random chain of the replicas, and back.
    fn heal(&mut self) {
        let mut chain = Vec::from_iter(0..REPLICAS);
        self.rng.shuffle(&mut chain);
        for pair in chain.windows(2).chain(chain.windows(2).rev()) {
            self.sync([pair[0], pair[1]], usize::MAX);
        }
    }
}

fn run(seeds: std::ops::Range<u64>) {
    let databases = [(); REPLICAS].map(|()| database());
    for seed in seeds {
        let replica = |database| Replica::new(database, format!("seed/{seed}")).unwrap();
        let mut world = World {
            rng: Rng::with_seed(seed),
            replicas: databases.iter().map(replica).collect(),
            operations: Vec::new(),
            known: Default::default(),
        };
        (0..5).for_each(|_| world.run_partitioned());
        world.heal();
        for at in 0..REPLICAS {
            assert_eq!(world.check(at).len(), world.operations.len(), "seed {seed}");
            assert_eq!(
                world.replicas[at].scan(.., 9),
                world.replicas[0].scan(.., 9),
                "seed {seed}"
            );
        }
    }
}

#[test]
fn partitioned_replicas_keep_causal_order_and_converge_to_the_model() {
    run(0..6);
}

#[test]
#[ignore = "nightly"]
fn partitioned_replicas_converge_for_many_seeds() {
    run(6..300);
}
