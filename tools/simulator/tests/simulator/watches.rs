//! Watches that wait at the leaders, with the router and the watch loop of production.

use palisade_clock::Timestamp;
use palisade_router::{CallId, Chunking, DataChange, ScanSpan, WatchEvent, WatchLoop};
use palisade_simulator::{Parameters, World};
use palisade_wire::{Commit, Mode, Span};

use crate::support::{
    SECOND_US,
    client::Client,
    holds,
    plans::{Kind, MIDDLE, ROWS, carry_out, filled, key, parameters, settle},
};

const MODES: [Mode; 2] = [Mode::Raft, Mode::Chain];

/// A change that is pushed arrives this soon after its acknowledgement. A hold lasts far longer.
const PUSH_US: u64 = 5_000;

/// A cluster, and a client that writes and watches.
struct Watched {
    world: World,
    client: Client,
    state: WatchLoop,
    call: Option<CallId>,
    events: Vec<WatchEvent>,
}

impl Watched {
    fn new(mode: Mode, span: Span) -> Self {
        Self::with(parameters(mode), span)
    }

    fn with(parameters: Parameters, span: Span) -> Self {
        let mut world = filled(Parameters { delay_tail_us: 0, ..parameters });
        let mut client = Client::connect(&mut world, Chunking::default());
        let first = client.commit(&mut world, Commit::new().put(key(0), "first"));
        let seen_ts = first.visible_ts().expect("it is committed");
        let state = WatchLoop::after(ScanSpan::new(span.begin, span.end), seen_ts);
        Self { world, client, state, call: None, events: Vec::new() }
    }

    fn all_rows(mode: Mode) -> Self {
        Self::new(mode, Span { begin: key(0), end: Some(key(ROWS)) })
    }

    fn step(&mut self) {
        let now_us = self.world.now_us();
        let id = *self.call.get_or_insert_with(|| {
            let call = self.state.next_call(now_us).expect("the span holds keys");
            self.client.start_call(&mut self.world, call)
        });
        self.client.step(&mut self.world);
        if let Some((result, _)) = self.client.ended.remove(&id) {
            self.call = None;
            let events = self.state.answered(result, self.world.now_us()).expect("no error");
            self.events.extend(events.into_iter().flatten());
        }
    }

    fn run_for(&mut self, duration_us: u64) {
        let until_us = self.world.now_us() + duration_us;
        while self.world.now_us() < until_us {
            self.step();
        }
    }

    /// Writes a row while the watch goes on, and returns the timestamp.
    fn put(&mut self, row: u8) -> Timestamp {
        self.commit(Commit::new().put(key(row), "new"))
    }

    fn commit(&mut self, commit: Commit) -> Timestamp {
        let id = self.client.start(&mut self.world, commit);
        while !self.client.ended.contains_key(&id) {
            self.step();
        }
        self.client.finish(&mut self.world, id).visible_ts().expect("it is committed")
    }

    /// Writes a row, and returns true if exactly that change arrives within some time.
    fn gets_write_within(&mut self, row: u8, most_us: u64) -> bool {
        let commit_ts = self.put(row);
        self.run_for(most_us);
        let change = DataChange::Put { key: key(row), value: "new".into() };
        std::mem::take(&mut self.events) == [WatchEvent { change, commit_ts }]
    }

    /// Returns true if the changes of both halves of the rows are pushed.
    fn pushes_both_halves(&mut self) -> bool {
        [0, MIDDLE, MIDDLE, 0].into_iter().all(|row| {
            self.run_for(SECOND_US / 20);
            self.gets_write_within(row, PUSH_US)
        })
    }

    /// Carries out a plan while the watch waits, and lets it find the children.
    fn carry_out(&mut self, kind: Kind) {
        carry_out(&mut self.world, kind);
        settle(&mut self.world);
        self.run_for(SECOND_US);
    }
}

#[test]
fn changes_are_pushed_before_and_after_each_plan() {
    for mode in MODES {
        let mut watched = Watched::all_rows(mode);
        assert!(watched.pushes_both_halves(), "{mode}");
        for kind in [Kind::Split, Kind::Merge, Kind::ChangeShard, Kind::SplitApart, Kind::Merge] {
            watched.carry_out(kind);
            assert!(watched.pushes_both_halves(), "{mode}, {kind:?}");
        }
        holds(watched.world);
    }
}

#[test]
fn check_fails_if_a_range_has_no_wait() {
    let mut watched = Watched::all_rows(Mode::Raft);
    watched.client.plant(palisade_router::RouterFault::SkipLastWait);
    watched.carry_out(Kind::Split);
    assert!(!watched.pushes_both_halves());
}

/// Returns true if a waiting watch of one key gets the deletion of a span around that key.
fn gets_deleted_span(parameters: Parameters) -> bool {
    let mut watched = Watched::with(parameters, Span::key(&key(1)));
    watched.run_for(SECOND_US / 10);
    let commit_ts = watched.commit(Commit::new().delete_span(key(0)..key(3)));
    watched.run_for(2 * SECOND_US);
    assert!(watched.state.seen_ts() > commit_ts);
    watched.events.iter().map(|event| event.commit_ts).eq([commit_ts])
}

#[test]
fn waiting_watch_gets_a_deleted_span() {
    assert!(MODES.into_iter().all(|mode| gets_deleted_span(parameters(mode))));
}

#[test]
fn check_fails_if_waits_miss_deleted_spans() {
    use palisade_shard::{StorageFault, TestFault};

    let fault = TestFault::Storage(StorageFault::WatchNoDeletedSpans);
    let planted = palisade_replication::Planted::new(fault);
    assert!(!gets_deleted_span(Parameters { planted, ..parameters(Mode::Raft) }));
}

#[test]
fn idle_watch_advances_with_two_requests_a_second_beside_other_writes() {
    let mut watched = Watched::new(Mode::Raft, Span::key(&key(1)));
    watched.run_for(SECOND_US);
    let (scans, start_us) = (watched.client.scans, watched.world.now_us());
    let mut other_ts = Timestamp::ZERO;
    while watched.world.now_us() < start_us + 2 * SECOND_US {
        other_ts = watched.put(2);
    }
    assert!(watched.client.scans - scans <= 5, "{}", watched.client.scans - scans);
    watched.run_for(SECOND_US);
    assert!(watched.events.is_empty() && watched.state.seen_ts() > other_ts);
    assert!(watched.gets_write_within(1, PUSH_US));
    holds(watched.world);
}

#[test]
fn waiting_watch_follows_a_new_leader() {
    for (mode, is_crash) in MODES.into_iter().flat_map(|mode| [(mode, true), (mode, false)]) {
        let mut watched = Watched::all_rows(mode);
        watched.run_for(SECOND_US / 10);
        let range = watched.world.range_of(&key(0));
        let old = watched.world.await_sequencer(range).node;
        // The client still reaches an isolated node.
        if is_crash {
            watched.world.crash(old.0.into());
        } else {
            watched.world.isolate(&[old.0]);
        }
        assert!(watched.gets_write_within(0, 2 * SECOND_US), "{mode}, {is_crash}");
        assert!(watched.pushes_both_halves(), "{mode}, {is_crash}");
        holds(watched.world);
    }
}

/// Returns true if a waiting watch gets a write that its leader replicates but does not commit,
/// wherever in a hold the leader stops hearing its followers.
fn gets_write_that_the_next_leader_commits(parameters: &Parameters) -> bool {
    (1..=5).all(|tenths| {
        let mut watched = Watched::with(parameters.clone(), Span::key(&key(0)));
        watched.run_for(tenths * SECOND_US / 10);
        let range = watched.world.range_of(&key(0));
        let old = watched.world.await_sequencer(range).node.0;
        for follower in (0..3).filter(|node| *node != old) {
            watched.world.cut(follower, old);
        }
        watched.gets_write_within(0, 2 * SECOND_US)
    })
}

#[test]
fn waiting_watch_gets_a_write_that_the_next_leader_commits() {
    assert!(gets_write_that_the_next_leader_commits(&parameters(Mode::Raft)));
}

#[test]
fn check_fails_if_a_former_leader_advances_its_waits_to_the_present() {
    let planted = palisade_replication::Planted::new(palisade_shard::TestFault::HandOverAtPresent);
    let parameters = Parameters { planted, ..parameters(Mode::Raft) };
    assert!(!gets_write_that_the_next_leader_commits(&parameters));
}
