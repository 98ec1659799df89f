//! Requests that a user's rights permit, but that no correct client sends. They stop no node,
//! reveal and change no other key, and leave no lock behind.

use std::{ops::Range, panic::catch_unwind};

use palisade_access::{KeySet, Rights};
use palisade_clock::Timestamp;
use palisade_simulator::{Parameters, Trace, World};
use palisade_wire::{
    Basis, Commit, CommitProtocol, CommitRequest, Mode, Operation, Outcome, Participant, RangeId,
    ReadKind, Request,
};

use crate::support::{SECOND_US, at, claim, faulty_client::FaultyClient, holds};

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
        self.client.begin_session(now_ts(&self.world));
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

    /// Releases the locks of the session, which would keep most later requests waiting.
    fn roll_back(&mut self) {
        for range in RANGES {
            let to = self.world.await_sequencer(range);
            for rollback in self.client.rollbacks(range) {
                self.world.send(to, rollback);
            }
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

fn now_ts(world: &World) -> Timestamp {
    world.in_a_minute().saturating_sub_us(60 * SECOND_US)
}

fn shows_only(keys: &KeySet, outcome: &Outcome) -> bool {
    let Outcome::Page { page, .. } = outcome else { return true };
    let (rows, deletes) = (page.rows.iter().map(|row| &row.key), page.deletes.iter());
    rows.chain(deletes.map(|(key, _)| key)).chain(&page.resume).all(|key| keys.holds(key))
        && page.deleted_spans.iter().all(|(span, _)| keys.covers(&span.begin, span.end.as_deref()))
}

fn send_bad_requests(seed: u64) {
    let mut run = Run::new(seed);
    for _ in 0..100 {
        run.session();
        if run.random.u8(0..30) == 0 {
            let node = run.random.usize(0..3);
            run.world.crash(node);
            run.world.start(node);
        }
        run.roll_back();
    }
    run.session();
    run.finish();
}

fn assert_harmless(seeds: Range<u64>) {
    let failed: Vec<_> =
        seeds.filter(|seed| catch_unwind(|| send_bad_requests(*seed)).is_err()).collect();
    assert!(failed.is_empty(), "seeds {failed:?}");
}

#[test]
fn bad_requests_harm_no_other_user() {
    assert_harmless(0..3);
}

#[test]
#[ignore = "nightly"]
fn bad_requests_harm_no_other_user_over_many_seeds() {
    assert_harmless(3..300);
}

/// Returns an idle cluster, whose clocks allow lifetimes below a tick.
fn idle_cluster() -> World {
    let quiet = Parameters::quiet(7, 3, 1, 1, Some(Mode::Raft));
    let mut world =
        World::new(Parameters { clock_bound_us: 50, sync_us: 200, ..quiet }, Trace::Off);
    world.verdict().unwrap();
    world.run_for(SECOND_US);
    world
}

/// Returns a part that writes the script's key of a range, and that the client is to send.
fn part(world: &World, range: RangeId, owner: u64) -> Participant {
    let commit = Commit::new().put(world.script_key(range), vec![0; 8]);
    Participant { range, settled_below: 0, claim: claim(owner), commit, is_sent: true }
}

/// Sends a commit to the first range, whose id and owner have the number `id`.
fn coordinate(
    world: &mut World,
    (id, lifetime_us): (u64, u64),
    other: Participant,
    protocol: CommitProtocol,
) {
    let Participant { range, claim, commit, .. } = part(world, RANGES[0], id);
    let expires_ts = now_ts(world).saturating_add_us(lifetime_us);
    let request = CommitRequest { txn: claim.owner, settled_below: 0, expires_ts, commit };
    let (to, participants) = (world.await_leader(range), vec![other]);
    world.send(to, Operation::CommitDistributed { range, request, claim, participants, protocol });
}

#[test]
fn id_may_be_reused_within_a_tick_of_its_abort() {
    let mut world = idle_cluster();
    for id in 0..40 {
        // The participant refuses this before the coordinator has applied its own part.
        let misplaced =
            Participant { range: RANGES[1], is_sent: false, ..part(&world, RANGES[0], id) };
        coordinate(&mut world, (id, 1_500), misplaced, CommitProtocol::Parallel);
        world.run_for(2_000);
        // A commit makes the range forget the expired abort.
        let (to, put) = (world.await_leader(RANGES[0]), world.put_operation(RANGES[0], 1));
        world.send(to, put);
        world.run_for(2_000);
        let unsent = part(&world, RANGES[1], id);
        coordinate(&mut world, (id, SECOND_US), unsent, CommitProtocol::Parallel);
        world.run_for(201_300);
    }
    holds(world);
}

/// Prepares a part in a range while that counts the votes for the commit with id and owner 1.
fn prepare_at_coordinator(id: u64, owner: u64, key_end: &str) {
    let mut world = idle_cluster();
    let unsent = part(&world, RANGES[1], 1);
    coordinate(&mut world, (1, SECOND_US), unsent, CommitProtocol::Classic);
    world.run_for(2_000);
    let key = [&world.script_key(RANGES[0]), key_end.as_bytes()].concat();
    let part = Participant { commit: Commit::new().delete(key), ..part(&world, RANGES[0], owner) };
    let (to, txn, expires_ts) =
        (world.await_leader(RANGES[0]), claim(id).owner, world.in_a_minute());
    world.send(to, Operation::Prepare { coordinator: RANGES[1], txn, expires_ts, part });
    world.run_for(5 * SECOND_US);
    world.verdict().unwrap();
    assert_eq!(world.view(to, RANGES[0]).unwrap().undecided(), 0);
}

#[test]
fn id_of_a_coordinated_commit_prepares_no_other_part() {
    prepare_at_coordinator(1, 2, "other");
}

#[test]
fn owner_of_a_prepared_part_commits_nothing_else() {
    prepare_at_coordinator(2, 1, "");
}

/// The outcomes of a session are one piece of a checkpoint, which must fit an entry.
#[test]
#[ignore = "nightly"]
fn discards_without_chunks_record_a_limited_number_of_aborts() {
    let mut world = World::new(Parameters::quiet(7, 1, 1, 1, Some(Mode::Raft)), Trace::Off);
    world.take_costs();
    world.verdict().unwrap();
    world.run_for(SECOND_US);
    let (range, expires_ts) = (RANGES[0], world.in_a_minute());
    for sequence in 0..100_000 {
        world.send(at(0), Operation::Discard { range, txn: claim(sequence).owner, expires_ts });
        world.run_for(20);
    }
    let put = world.put_operation(range, 1);
    assert!(matches!(world.ask(at(0), put, SECOND_US), Some(Outcome::Committed { .. })));
    let entries = world.view(at(0), range).unwrap().last_index();
    assert!((65_536..80_000).contains(&entries), "{entries} entries");
}
