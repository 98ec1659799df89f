//! Calls of a user whose rights change, node by node, while ranges split and answers are lost.

use fastrand::Rng;
use palisade_access::KeySet;

use super::{model::Model, *};

const PREFIXES: [&str; 4] = ["b/", "d/", "f/", "h/"];
const SEEDS: u64 = 60;

/// A router and a model of its cluster.
struct Run {
    cluster: Cluster,
    model: Model,
    random: Rng,
    /// The rights that the nodes have or will have.
    granted: KeySet,
    in_flight: Vec<(PeerAddress, Request)>,
    /// The keys that each call writes. No two calls share one.
    written: BTreeMap<CallId, Vec<String>>,
    results: BTreeMap<CallId, Result<Outcome, RouterError>>,
}

impl Run {
    fn new(seed: u64, fault: Planted<RouterFault>) -> Self {
        let mut cluster = Cluster::new(Mode::Raft);
        cluster.router.plant(fault);
        cluster.router.set_chunking(Chunking { unstaged_parts: 3, chunk_writes: 1 });
        let mut model = Model::new(cluster.router.topology().ranges.clone());
        ["c", "e", "g"].iter().for_each(|key| model.toggle_bound(key.as_bytes()));
        let (in_flight, written, results) = Default::default();
        Self {
            cluster,
            model,
            random: Rng::with_seed(seed),
            granted: KeySet::all(),
            in_flight,
            written,
            results,
        }
    }

    fn step(&mut self, input: RouterInput) {
        for effect in self.cluster.step(input) {
            match effect {
                RouterEffect::Send { to, request } => self.in_flight.push((to, request)),
                RouterEffect::Complete { id, result } => {
                    assert_eq!(self.results.insert(id, result), None);
                }
                RouterEffect::Reconnect(at) | RouterEffect::Connect(at) => self.reconnect(at),
            }
        }
    }

    /// Breaks a connection. Most of its requests have arrived.
    fn reconnect(&mut self, at: PeerAddress) {
        for (_, request) in self.in_flight.extract_if(.., |(to, _)| *to == at) {
            if self.random.u8(..4) > 0 {
                self.model.serve(at, &request);
            }
        }
        self.step(RouterInput::Disconnected(at));
        self.step(RouterInput::Connected { at, round_trip_us: 0 });
    }

    fn update_node(&mut self, at: PeerAddress) {
        self.model.catch_up(at);
        if self.model.grant(at, &self.granted) {
            self.reconnect(at);
        }
    }

    fn random_key(&mut self) -> String {
        format!("{}{}", PREFIXES[self.random.usize(..4)], self.random.u8(..2))
    }

    /// Starts a get or a commit. Returns its id, and whether its keys are granted.
    fn start(&mut self) -> (CallId, bool) {
        let (id, count) = (CallId(self.written.len() as u64), self.random.usize(..6));
        let keys: Vec<_> =
            (0..count.max(1)).map(|at| format!("{}/{}/{at}", self.random_key(), id.0)).collect();
        let commit = keys.iter().fold(Commit::new(), |commit, key| commit.put(key.clone(), ""));
        let call = match count {
            0 => Call::Get { key: keys[0].clone().into(), mode: ReadMode::Latest },
            _ => Call::Commit { commit, locks: None, protocol: CommitProtocol::default() },
        };
        self.written.insert(id, keys[..count].to_vec());
        let timeout_us = 5 * SECOND_US;
        let deadline_us = self.cluster.now_us + timeout_us;
        self.step(RouterInput::Start { id, call, deadline_us, timeout_us, is_restore: false });
        (id, keys.iter().all(|key| self.granted.holds(key.as_bytes())))
    }

    fn answer_one(&mut self) {
        if let Some(at) = self.random.choice(0..self.in_flight.len()) {
            let (from, request) = self.in_flight.remove(at);
            let (request_id, outcome) = (request.request_id, self.model.serve(from, &request));
            self.step(RouterInput::Answer { from, response: Response { request_id, outcome } });
        }
    }

    fn pass_time(&mut self, us: u64) {
        self.cluster.now_us += us;
        self.step(RouterInput::Tick);
    }

    fn random_event(&mut self) {
        let at = node(self.random.u16(..3));
        match self.random.u8(..40) {
            0 | 1 if self.random.bool() => self.granted = KeySet::all(),
            0 | 1 => {
                self.granted = KeySet::of_prefixes(PREFIXES.iter().filter(|_| self.random.bool()));
            }
            2 | 3 => {
                let key = self.random_key();
                self.model.toggle_bound(key.as_bytes());
            }
            4 | 5 => self.reconnect(at),
            6..10 => self.update_node(at),
            10..13 => drop(self.start()),
            13 => self.pass_time(20_000),
            _ => self.answer_one(),
        }
    }

    fn settle(&mut self) {
        (0..3).for_each(|number| self.update_node(node(number)));
        while self.results.len() < self.written.len() {
            self.answer_one();
            self.pass_time(if self.in_flight.is_empty() { 10_000 } else { 100 });
        }
    }

    /// Checks that each call has taken effect once and as a whole, or not at all, as it reports.
    fn check_effects(&self) -> Result<(), String> {
        for (id, keys) in &self.written {
            let times =
                |key: &String| self.model.applied.iter().filter(|it| it.key == *key).count();
            let (times, result) = (keys.iter().map(times).collect::<Vec<_>>(), &self.results[id]);
            let possible: &[usize] = match result {
                Ok(_) => &[1],
                Err(RouterError::Rejected(Rejection::NotPermitted)) => &[0],
                Err(RouterError::Rejected(Rejection::Unknown)) => &[0, 1],
                Err(_) => &[],
            };
            if !possible.iter().any(|count| times.iter().all(|it| it == count)) {
                return Err(format!("{keys:?} were written {times:?} times, with {result:?}"));
            }
        }
        Ok(())
    }

    fn run(mut self) -> Result<(), String> {
        (0..600).for_each(|_| self.random_event());
        self.settle();
        for _ in 0..10 {
            let (id, is_granted) = self.start();
            self.settle();
            let expected = (!is_granted).then_some(RouterError::Rejected(Rejection::NotPermitted));
            assert_eq!(self.results[&id].clone().err(), expected);
        }
        self.check_effects()
    }
}

#[test]
fn calls_take_effect_as_reported_while_views_change() {
    for seed in 0..SEEDS {
        assert_eq!(Run::new(seed, Planted::default()).run(), Ok(()), "seed {seed}");
    }
}

#[test]
#[ignore = "nightly"]
fn calls_take_effect_as_reported_in_many_changes_of_views() {
    for seed in SEEDS..50 * SEEDS {
        assert_eq!(Run::new(seed, Planted::default()).run(), Ok(()), "seed {seed}");
    }
}

#[test]
fn planted_faults_in_changes_of_views_are_detected() {
    for fault in [RouterFault::TrustMaskedBounds, RouterFault::KeepMisplacedChunks] {
        let is_detected = (0..SEEDS).any(|seed| Run::new(seed, Planted::new(fault)).run().is_err());
        assert!(is_detected, "{fault:?}");
    }
}

#[test]
fn refusal_after_a_lost_answer_leaves_the_outcome_unknown() {
    for (call, expected) in [(put(KEY), Rejection::Unknown), (get(), Rejection::NotPermitted)] {
        let mut cluster = Cluster::new(Mode::Raft);
        let (_, Request { request_id, .. }) = sent(cluster.start(call));
        cluster.retried(request_id, Rejection::Unknown);
        let refused = result(cluster.reject(request_id, Rejection::NotPermitted));
        assert_eq!(refused, Err(RouterError::Rejected(expected)));
    }
}
