//! Requests that a user's rights permit, but that no correct client sends. They stop no node,
//! reveal and change no other key, and leave no lock behind.

use std::{ops::Range, panic::catch_unwind};

use palisade_access::{KeySet, Rights};
use palisade_simulator::{Parameters, Trace, World};
use palisade_wire::{Basis, Operation, Outcome, RangeId, ReadKind, Request};

use crate::support::{SECOND_US, at, faulty_client::FaultyClient, holds};

const RANGES: [RangeId; 2] = [RangeId(1), RangeId(2)];

/// A faulty client among correct ones, whose histories are checked.
struct Run {
    world: World,
    random: fastrand::Rng,
    client: FaultyClient,
    rights: Rights,
    commits: usize,
}

impl Run {
    fn new(seed: u64) -> Self {
        let drawn = Parameters::draw(seed);
        let parameters = Parameters {
            sync_us: drawn.sync_us,
            tables: drawn.tables,
            memory_bytes: drawn.memory_bytes,
            history_us: drawn.history_us,
            checkpoint_bytes: 4_000,
            compare_entries: 64,
            think_us: 100_000,
            ..Parameters::quiet(seed, 3, 1, 1, None)
        };
        let mut world = World::new(parameters, Trace::Off);
        world.run_for(SECOND_US);
        let prefixes = RANGES.map(|range| world.script_key(range));
        let keys = KeySet::of_prefixes(&prefixes);
        let rights = Rights { read: keys.clone(), write: keys, administers: false };
        let client = FaultyClient::new(seed, prefixes.into());
        Self { world, random: fastrand::Rng::with_seed(!seed), client, rights, commits: 0 }
    }

    /// Sends the requests of a session, and checks the answers that arrive meanwhile.
    fn session(&mut self) {
        self.client.begin_session(self.world.in_a_minute().saturating_sub_us(60 * SECOND_US));
        let mut pending = Vec::new();
        for _ in 0..40 {
            let request = Request::new(1, self.client.operation());
            let sequencer = request.operation.range().and_then(|range| self.world.sequencer(range));
            let to = sequencer.filter(|_| self.random.u8(0..8) > 0).unwrap_or(at(0));
            if self.rights.check(&request).is_ok() {
                pending.push((request.operation.clone(), self.world.send_request(to, request)));
            }
            self.world.run_for(1 << self.random.u32(0..15));
            pending.retain(|(operation, connection)| {
                let outcome = self.world.answer(*connection, 0);
                outcome.inspect(|outcome| self.receive(operation, outcome)).is_none()
            });
        }
    }

    fn receive(&mut self, operation: &Operation, outcome: &Outcome) {
        assert!(shows_only(&self.rights.read, outcome), "{operation:?} returns {outcome:?}");
        self.commits += usize::from(matches!(outcome, Outcome::Committed { .. }));
        if let Operation::Get { kind, .. } | Operation::Scan { kind, .. } = operation
            && let Outcome::Value { basis, .. } | Outcome::Page { basis, .. } = outcome
            && let (ReadKind::Locking(locking), Basis::Locked(grant)) = (kind, basis)
        {
            self.client.granted.push(locking.claim.granted(*grant));
        }
    }

    /// Checks that no transaction and no lock outlasts the expiries.
    fn finish(mut self) {
        self.world.run_for(10 * SECOND_US);
        self.world.verdict().unwrap();
        self.world.run_for(5 * SECOND_US);
        for (range, span) in RANGES.into_iter().zip(self.rights.write.spans()) {
            let to = self.world.await_sequencer(range);
            assert_eq!(self.world.view(to, range).unwrap().undecided(), 0, "in {range}");
            let mut delete = self.world.put_operation(range, 1);
            if let Operation::Commit { request, .. } = &mut delete {
                request.commit.add_deleted_span(span.clone());
            }
            let outcome = self.world.ask(to, delete, SECOND_US);
            assert!(matches!(outcome, Some(Outcome::Committed { .. })), "{range}: {outcome:?}");
        }
        assert!(self.commits > 0, "no request has passed the checks");
        holds(self.world);
    }
}

fn shows_only(keys: &KeySet, outcome: &Outcome) -> bool {
    let Outcome::Page { page, .. } = outcome else { return true };
    let (rows, deletes) = (page.rows.iter().map(|row| &row.key), page.deletes.iter());
    rows.chain(deletes.map(|(key, _)| key)).chain(&page.resume).all(|key| keys.holds(key))
        && page.deleted_spans.iter().all(|(span, _)| keys.covers(&span.begin, span.end.as_deref()))
}

fn send_bad_requests(seed: u64) {
    let mut run = Run::new(seed);
    for _ in 0..30 {
        run.session();
        if run.random.u8(0..10) == 0 {
            let node = run.random.usize(0..3);
            run.world.crash(node);
            run.world.start(node);
        }
        // Locks of earlier sessions would keep most requests waiting.
        run.world.run_for(if run.random.u8(0..3) == 0 { 4 * SECOND_US } else { SECOND_US / 10 });
    }
    run.finish();
}

fn assert_harmless(seeds: Range<u64>) {
    let failed: Vec<_> =
        seeds.filter(|seed| catch_unwind(|| send_bad_requests(*seed)).is_err()).collect();
    assert!(failed.is_empty(), "seeds {failed:?}");
}

#[test]
fn bad_requests_harm_no_other_user() {
    assert_harmless(0..6);
}

#[test]
#[ignore = "nightly"]
fn bad_requests_harm_no_other_user_over_many_seeds() {
    assert_harmless(6..300);
}
