//! Scripts of splits, merges and changes of shard.

use bytes::Bytes;
use palisade_map::{Change, Parent};
use palisade_shard::{ConnectionId, TableFormat};
use palisade_simulator::{Parameters, Trace, World};
use palisade_wire::{
    Commit, CommitRequest, Mode, Operation, Outcome, RangeId, ReadKind, Row, SessionId, ShardId,
    TxnId,
};

use super::SECOND_US;

/// Number of rows that a script begins with. They fill several tables.
pub(crate) const ROWS: u8 = 40;

/// The row at which ranges split and merge.
pub(crate) const MIDDLE: u8 = ROWS / 2;

/// A plan for the range of the middle row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Split,
    /// A split whose upper half goes to the other shard.
    SplitApart,
    /// A merge with the range before it.
    Merge,
    ChangeShard,
}

/// Returns the key of a row. All lie in the first range of the first map.
pub(crate) fn key(row: u8) -> Bytes {
    vec![0, b'r', row].into()
}

/// Returns three nodes of two shards, whose callers are idle.
pub(crate) fn parameters(mode: Mode) -> Parameters {
    let tables = TableFormat {
        table_bytes: 2_000,
        block_bytes: 400,
        inline_bytes: 0,
        ..TableFormat::default()
    };
    let quiet = Parameters::quiet(7, 3, 2, 1, Some(mode));
    Parameters { tables, callers: 0, ..quiet }
}

/// Returns a cluster that has the rows.
pub(crate) fn filled(parameters: Parameters) -> World {
    let mut world = World::new(parameters, Trace::Off);
    world.run_for(SECOND_US);
    let rows = (0..ROWS).fold(Commit::new(), |commit, row| commit.put(key(row), vec![row; 200]));
    commit(&mut world, rows);
    world
}

/// Commits writes of one range. Returns the request and its outcome.
pub(crate) fn commit(world: &mut World, commit: Commit) -> (CommitRequest, Outcome) {
    let first = commit.writes[0].key.clone();
    let txn = TxnId { session: SessionId(world.now_us()), sequence: 1 };
    let request = CommitRequest { txn, settled_below: 0, expires_ts: world.in_a_minute(), commit };
    let operation = |range| Operation::Commit { range, request: request.clone(), claim: None };
    let outcome = world.ask_range_of(&first, operation).unwrap();
    (request, outcome)
}

/// Returns the rows of the script.
pub(crate) fn rows(world: &mut World, kind: ReadKind) -> Vec<Row> {
    let mut rows = world.rows(kind).unwrap();
    rows.retain(|row| (key(0)..key(ROWS)).contains(&row.key));
    rows
}

/// Requests a plan once. Returns true if that is acknowledged.
pub(crate) fn request(world: &mut World, kind: Kind) -> bool {
    let connection = send(world, kind);
    world.answer(connection, SECOND_US) == Some(Outcome::ControlDone)
}

/// Sends the request for a plan.
pub(crate) fn send(world: &mut World, kind: Kind) -> ConnectionId {
    let control = world.await_leader(RangeId::CONTROL);
    let both = [MIDDLE - 1, MIDDLE].map(|row| world.latest_ranges().find(&key(row)));
    let ranges = both.map(|it| Parent { range: it.range, version: it.version });
    let (Parent { range, version }, shard) = (ranges[1], both[1].members[0].shard);
    let split =
        |shards| Change::Split { range, version, key: key(MIDDLE).into(), shards, is_chosen: true };
    let other = ShardId(1 - shard.0);
    let change = match kind {
        Kind::Split => split([shard; 2]),
        Kind::SplitApart => split([shard, other]),
        Kind::Merge => Change::Merge { ranges, shard },
        Kind::ChangeShard => Change::ChangeShard { range, version, shard: other },
    };
    world.send(control, Operation::Control(change.to_bytes()))
}

/// Runs until all plans have ended and left nothing behind, and all ranges have their members.
pub(crate) fn settle(world: &mut World) {
    let is_settled = |world: &World| {
        let mut ranges = world.latest_ranges().ranges().iter();
        ranges.all(|it| it.is_in_place() && it.full_copies().len() == it.placement.replicas.len())
            && world.leftover().is_none()
    };
    assert!(
        world.wait_for(60 * SECOND_US, is_settled),
        "{:?}, {:?}",
        world.leftover(),
        world.verdict()
    );
}

/// Requests a plan, and runs until it has succeeded.
pub(crate) fn carry_out(world: &mut World, kind: Kind) {
    let before = world.range_of(&key(MIDDLE));
    assert!(request(world, kind), "{kind:?} is refused: {:?}", world.verdict());
    let has_succeeded = world.wait_for(10 * SECOND_US, |it| it.latest_ranges().is_retired(before));
    assert!(has_succeeded, "{kind:?}: {:?}, {:?}", world.verdict(), world.latest_ranges().layout());
}
