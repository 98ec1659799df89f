//! Which requests wait for a large commit, for how long, and what restarts their time limit.

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_router::{Call, CallId, Chunking, ReadMode, RouterError};
use palisade_shard::TableFormat;
use palisade_simulator::{Parameters, Trace, World};
use palisade_txn::Command;
use palisade_wire::{
    ClusterVersion, Commit, LockClaim, Locking, Mode, Operation, Outcome, PeerAddress, ReadKind,
    ScanRequest,
};

use crate::support::{
    RANGE, SECOND_US,
    client::{Client, TIMEOUT_US, TINY_CHUNKS, ends_transactions},
    holds,
    transactions::{commit_ts, owner},
};

struct Cluster {
    world: World,
    client: Client,
    leader: PeerAddress,
}

fn parameters(mode: Mode, sync_us: u64) -> Parameters {
    Parameters { callers: 0, sync_us, ..Parameters::quiet(7, 3, 1, 1, Some(mode)) }
}

fn key(name: &str) -> Bytes {
    format!("\0{name}").into()
}

fn row(number: u32) -> Bytes {
    key(&format!("a/{number:05}"))
}

fn puts(keys: impl IntoIterator<Item = Bytes>) -> Commit {
    keys.into_iter().fold(Commit::new(), |commit, key| commit.put(key, "value"))
}

fn scan(prefix: &str, kind: ReadKind, after_ts: Option<Timestamp>) -> Operation {
    let (begin, end) = (key(prefix), Some(key(&format!("{prefix}~"))));
    let scan = ScanRequest { range: RANGE, begin, end, backward: false, max_rows: 10, after_ts };
    Operation::Scan { scan, kind }
}

impl Cluster {
    fn start(parameters: Parameters, chunking: Chunking) -> Self {
        let mut world = World::new(parameters, Trace::Off);
        world.run_for(3 * SECOND_US);
        let leader = world.await_sequencer(RANGE);
        let mut client = Client::connect(&mut world, chunking);
        client.break_us = 2 * TIMEOUT_US;
        Self { world, client, leader }
    }

    fn chunks(&self) -> usize {
        self.world.view(self.leader, RANGE).unwrap().staged_chunks().len()
    }

    fn hold_syncs(&mut self, is_held: bool) {
        (0..3).for_each(|node| self.world.hold_syncs(node, is_held));
    }

    /// Runs until the leader has ordered such an entry, and not applied it.
    fn run_until_ordered(&mut self, is_awaited: fn(Command) -> bool) {
        let deadline_us = self.world.now_us() + TIMEOUT_US;
        while {
            let view = self.world.view(self.leader, RANGE).unwrap();
            let entries = (view.applied_index() + 1..).map_while(|index| view.entry(index));
            !entries.filter_map(|entry| Command::of_distributed(&entry.payload)).any(is_awaited)
        } {
            assert!(self.world.now_us() < deadline_us, "the entry is not ordered");
            self.client.step(&mut self.world);
        }
    }

    fn start_get(&mut self, key: Bytes) -> CallId {
        self.client.start_call(&mut self.world, Call::Get { key, mode: ReadMode::Latest })
    }

    /// Runs until a call ends. Returns its result, and how long that has taken.
    fn end(&mut self, id: CallId) -> (Result<Outcome, RouterError>, u64) {
        let start_us = self.world.now_us();
        while !self.client.ended.contains_key(&id) {
            self.client.step(&mut self.world);
        }
        (self.client.ended[&id].0.clone(), self.world.now_us() - start_us)
    }
}

/// Returns true if a scan, a watch, a lock and a delete of a prefix end during the install of a
/// commit with a table, an index and a single key.
fn is_served_during_install(parameters: Parameters, prefix: &str) -> bool {
    let chunking = Chunking { chunk_writes: 64, ..Chunking::default() };
    let mut cluster = Cluster::start(parameters, chunking);
    let Cluster { world, client, leader } = &mut cluster;
    let index = (0..100).map(|number| key(&format!("i/{:03}/row", 2 * number)));
    let rows = (0..8_000).map(|number| row(2 * number)).chain(index).chain([key("z/last")]);
    let large_ts = commit_ts(Some(client.commit(world, puts(rows))));

    let claim = LockClaim { owner: owner(1), start_ts: None, token: None };
    let reads = [
        scan(prefix, ReadKind::Latest, None),
        scan(prefix, ReadKind::AsOf(large_ts), Some(large_ts.previous())),
        scan(prefix, ReadKind::Locking(Locking::new(claim, true)), None),
    ];
    let is_page = |outcome| matches!(outcome, Some(Outcome::Page { .. }));
    let are_read = reads.into_iter().all(|read| is_page(world.ask(*leader, read, TIMEOUT_US)));
    world.ask(*leader, Operation::Rollback { range: RANGE, claim }, SECOND_US);
    client.commit(world, Commit::new().delete_span(key(prefix)..key(&format!("{prefix}~"))));
    let is_served = are_read && cluster.chunks() > 0;
    assert!(ends_transactions(&mut cluster.world));
    holds(cluster.world);
    is_served
}

#[test]
fn span_waits_for_a_large_commit_only_if_it_has_one_of_its_keys() {
    for mode in [Mode::Raft, Mode::Chain] {
        let is_served = |prefix| is_served_during_install(parameters(mode, 2_000), prefix);
        assert_eq!(["m/", "a/15991", "i/197/"].map(is_served), [true; 3], "{mode}");
        assert_eq!(["z/", "i/198/"].map(is_served), [false; 2], "{mode}");
    }
}

#[test]
fn span_within_a_chunk_waits_at_cluster_version_20() {
    let first_version = ClusterVersion::RECORDED_VERSIONS;
    let parameters = Parameters { first_version, ..parameters(Mode::Raft, 2_000) };
    assert!(!is_served_during_install(parameters, "m/"));
}

#[test]
fn get_of_another_key_waits_for_no_entry_of_a_large_commit() {
    let mut cluster = Cluster::start(parameters(Mode::Raft, 5_000), TINY_CHUNKS);
    cluster.client.start(&mut cluster.world, puts([0, 2, 4].map(row)));
    let entries: [fn(Command) -> bool; 2] =
        [|it| matches!(it, Command::Prepare(_)), |it| matches!(it, Command::Resolve { .. })];
    for is_awaited in entries {
        cluster.run_until_ordered(is_awaited);
        cluster.hold_syncs(true);
        let is_answered = [1, 4].map(|number| {
            let get = Operation::Get { range: RANGE, key: row(number), kind: ReadKind::Latest };
            cluster.world.ask(cluster.leader, get, 20_000).is_some()
        });
        assert_eq!(is_answered, [true, false]);
        cluster.hold_syncs(false);
    }
    holds(cluster.world);
}

#[test]
fn install_takes_about_half_of_the_rounds_of_the_staging_and_writes_its_rows_once() {
    const ROWS: u32 = 4_000;
    let tables = TableFormat { table_bytes: 16 << 10, inline_bytes: 0, ..TableFormat::default() };
    let small = Parameters { tables, checkpoint_bytes: 32 << 10, ..parameters(Mode::Raft, 5_000) };
    let mut cluster = Cluster::start(small, Chunking { chunk_writes: 16, ..Chunking::default() });
    // With this key, no flush can append to the last run.
    cluster.client.commit(&mut cluster.world, puts([key("z")]));
    let commit = (0..ROWS).fold(Commit::new(), |all, number| all.put(row(number), vec![7; 200]));
    let replicated_bytes = 3 * commit.bytes() as u64;
    let id = cluster.client.start(&mut cluster.world, commit);
    let (staged_us, staged_bytes) = (cluster.end(id).1, cluster.world.table_written_bytes());
    let id = cluster.start_get(row(ROWS - 1));
    let installed_us = cluster.end(id).1;
    let written_bytes = cluster.world.table_written_bytes() - staged_bytes;
    assert!(3 * installed_us < 2 * staged_us, "{installed_us} after {staged_us} µs");
    assert!(2 * written_bytes < 3 * replicated_bytes, "{written_bytes} for {replicated_bytes}");
    holds(cluster.world);
}

/// So many tiny chunks take more than the default time limit, both to stage and to install.
const SLOW_ROWS: u32 = 400;

fn slow_cluster() -> (Cluster, Commit) {
    (Cluster::start(parameters(Mode::Raft, 120_000), TINY_CHUNKS), puts((0..SLOW_ROWS).map(row)))
}

#[test]
fn progress_restarts_the_default_time_limit_of_a_commit_and_of_its_readers() {
    let (mut cluster, commit) = slow_cluster();
    let id = cluster.client.start(&mut cluster.world, commit);
    let (committed, staged_us) = cluster.end(id);
    let large_ts = commit_ts(Some(committed.unwrap()));
    let id = cluster.start_get(row(SLOW_ROWS - 1));
    let (read, installed_us) = cluster.end(id);
    assert!(matches!(read, Ok(Outcome::Value { version_ts, .. }) if version_ts == large_ts));
    assert!(staged_us > 2 * TIMEOUT_US && installed_us > TIMEOUT_US, "{staged_us} {installed_us}");
    holds(cluster.world);
}

#[test]
fn other_time_limit_is_firm() {
    let (mut cluster, commit) = slow_cluster();
    let ends_in_time = |cluster: &mut Cluster, id| {
        let (result, took_us) = cluster.end(id);
        assert!(matches!(result, Err(RouterError::Deadline { .. })), "{result:?}");
        assert!(took_us < cluster.client.timeout_us + SECOND_US);
    };
    cluster.client.timeout_us = TIMEOUT_US / 2;
    let id = cluster.client.start(&mut cluster.world, commit.clone());
    ends_in_time(&mut cluster, id);

    cluster.client.timeout_us = TIMEOUT_US;
    cluster.client.commit(&mut cluster.world, commit);
    cluster.client.timeout_us = TIMEOUT_US / 2;
    let id = cluster.start_get(row(SLOW_ROWS - 1));
    ends_in_time(&mut cluster, id);
}

#[test]
fn default_time_limit_bounds_a_lack_of_progress() {
    for is_installing in [false, true] {
        let (mut cluster, commit) = slow_cluster();
        let mut id = cluster.client.start(&mut cluster.world, commit);
        if is_installing {
            cluster.end(id).0.unwrap();
            id = cluster.start_get(row(SLOW_ROWS - 1));
        }
        let until_us = cluster.world.now_us() + 3 * SECOND_US;
        while cluster.world.now_us() < until_us {
            cluster.client.step(&mut cluster.world);
        }
        cluster.hold_syncs(true);
        let (result, took_us) = cluster.end(id);
        let is_late = matches!(result, Err(RouterError::Deadline { outcome_unknown: false, .. }));
        assert!(is_late && took_us < TIMEOUT_US + 2 * SECOND_US, "{result:?} after {took_us}");
    }
}
