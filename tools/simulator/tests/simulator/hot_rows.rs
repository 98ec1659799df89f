//! Commits over two ranges that all compute on one row.

use bytes::Bytes;
use palisade_router::Chunking;
use palisade_shard::ConnectionId;
use palisade_simulator::{Parameters, Trace, Victims, World};
use palisade_wire::{
    Arithmetic::Add, Commit, CommitProtocol, Expected, LockClaim, Mode, Outcome, Participant,
    Patience, RangeId, ReadKind, Rejection, TxnId,
};

use crate::support::{
    SECOND_US, at,
    client::{Client, ends_transactions},
    holds, plans,
    transactions::{
        COORDINATOR, FIRST, SECOND, commit_of_parts, granted, last_index, lock, owner,
        quiet_cluster,
    },
};

/// A stock in one range, and a row for each order in another.
struct Shop {
    world: World,
    client: Client,
    stock: Bytes,
    orders: RangeId,
    next_order: u8,
}

/// The orders that show the popular row to the client.
const FIRST_ORDERS: i64 = 10;

impl Shop {
    fn open(mode: Mode, [hot, orders]: [RangeId; 2], items: i64) -> Self {
        let parameters = Parameters { shards: 1, ranges_per_mode: 2, ..plans::parameters(mode) };
        let mut world = World::new(parameters, Trace::Off);
        world.run_for(SECOND_US);
        let mut client = Client::connect(&mut world, Chunking::default());
        let stock = world.script_key(hot);
        client.commit(&mut world, Commit::new().compute(stock.clone(), Add(FIRST_ORDERS + items)));
        let mut shop = Self { world, client, stock, orders, next_order: 0 };
        shop.sell(&[true; FIRST_ORDERS as usize]);
        assert!(ends_transactions(&mut shop.world));
        shop
    }

    /// Starts all orders at once. Condition 0 is on the stock. Condition 1 is on the row of the
    /// order, and holds if that is valid.
    fn sell(&mut self, are_valid: &[bool]) -> Vec<Outcome> {
        let Self { world, client, stock, orders, next_order } = self;
        let start = |is_valid: &bool| {
            *next_order += 1;
            let order = [&world.script_key(*orders)[..], &[*next_order]].concat();
            let mut commit = Commit::new()
                .expect(stock.clone(), Expected::StaysAtLeast(0))
                .expect(order.clone(), Expected::StaysAtLeast(if *is_valid { 1 } else { 2 }))
                .compute(stock.clone(), Add(-1))
                .compute(order, Add(1));
            commit.wants_results = true;
            client.start(world, commit)
        };
        let calls: Vec<_> = are_valid.iter().map(start).collect();
        calls.into_iter().map(|id| client.finish(world, id)).collect()
    }

    /// Checks that the stock is empty, and that each item has exactly one order.
    fn assert_sold_out(mut self, items: i64) {
        let rows = self.world.rows(ReadKind::Latest).unwrap();
        assert_eq!(rows.len() as i64, 1 + FIRST_ORDERS + items);
        for row in rows {
            assert_eq!(*row.value, i64::from(row.key != self.stock).to_be_bytes());
        }
        assert!(ends_transactions(&mut self.world));
        holds(self.world);
    }
}

fn false_condition(outcome: &Outcome) -> Option<u16> {
    match outcome {
        Outcome::ConditionFailed { condition, .. } => Some(*condition),
        Outcome::Committed { .. } | Outcome::Computed { .. } => None,
        _ => panic!("{outcome:?}"),
    }
}

#[test]
fn updates_of_one_row_share_their_rounds_and_their_entries() {
    for (mode, ranges) in [(Mode::Raft, [FIRST, SECOND]), (Mode::Chain, [SECOND, FIRST])] {
        let mut shop = Shop::open(mode, ranges, 65);
        let start_us = shop.world.now_us();
        shop.sell(&[true]);
        let alone_us = shop.world.now_us() - start_us;
        assert!(ends_transactions(&mut shop.world));

        let (start_us, before) = (shop.world.now_us(), last_index(&shop.world, at(0), ranges[0]));
        let outcomes = shop.sell(&[true; 64]);
        let together_us = shop.world.now_us() - start_us;
        assert!(together_us < 8 * alone_us, "{mode}: {together_us} us against {alone_us}");
        assert!(ends_transactions(&mut shop.world));
        // The first finds the row free, and takes two. The decisions of a turn share one.
        let entries = last_index(&shop.world, at(0), ranges[0]) - before;
        assert!((3..=8).contains(&entries), "{mode}: {entries}");

        let stock_after = |outcome: &Outcome| {
            let Outcome::Computed { commit_ts, results, .. } = outcome else {
                panic!("{outcome:?}")
            };
            let [(_, 1), (_, stock)] = results[..] else { panic!("{results:?}") };
            (*commit_ts, stock)
        };
        let mut stocks: Vec<_> = outcomes.iter().map(stock_after).collect();
        stocks.sort_unstable();
        assert!(stocks.iter().map(|(_, stock)| *stock).eq((0..64).rev()), "{stocks:?}");
        shop.assert_sold_out(65);
    }
}

#[test]
fn first_false_condition_of_either_range_is_reported() {
    let mut shop = Shop::open(Mode::Raft, [FIRST, SECOND], 3);
    let mut sell = |are_valid| shop.sell(are_valid).iter().map(false_condition).collect::<Vec<_>>();
    assert_eq!(sell(&[true, false, false, true]), [None, Some(1), Some(1), None]);
    assert_eq!(sell(&[true; 4]).into_iter().flatten().collect::<Vec<_>>(), [0; 3]);
    assert_eq!(sell(&[false; 4]), [Some(0); 4]);
    shop.assert_sold_out(3);
}

/// Sends a commit that adds to a key of [`COORDINATOR`] and to one of `other`. The first ends with
/// `suffix`. All such commits have the same owner of locks.
fn add_as_one_owner(world: &mut World, other: RangeId, suffix: &[u8]) -> ConnectionId {
    add_as(world, owner(9), other, suffix)
}

fn add_as(world: &mut World, owner: TxnId, other: RangeId, suffix: &[u8]) -> ConnectionId {
    let claim = LockClaim { owner, start_ts: None, token: None };
    let parts = [(COORDINATOR, suffix), (other, b"")].map(|(range, suffix)| {
        let commit = Commit::new().compute([&world.script_key(range), suffix].concat(), Add(1));
        Participant { range, settled_below: 0, claim, commit, is_sent: false }
    });
    let commit = commit_of_parts(world, parts.into(), other.0.into(), CommitProtocol::Classic);
    let to = world.await_sequencer(COORDINATOR);
    world.send(to, commit)
}

#[test]
fn last_part_is_aborted_if_its_owner_has_prepared_another_commit() {
    let mut world = quiet_cluster(Mode::Raft);
    for range in [COORDINATOR, SECOND] {
        let claim = LockClaim { owner: owner(1), start_ts: None, token: None };
        let (to, read) = (world.await_sequencer(range), lock(&world, range, claim));
        granted(world.ask(to, read, SECOND_US));
    }
    let last = add_as_one_owner(&mut world, FIRST, b"");
    world.run_for(300);
    add_as_one_owner(&mut world, SECOND, b"cold");
    assert_eq!(world.answer(last, SECOND_US), Some(Outcome::Rejected(Rejection::Aborted)));
}

#[test]
fn patient_commit_gives_way_soon_if_its_last_part_is_locked() {
    let mut world = quiet_cluster(Mode::Raft);
    let patient =
        |sequence| owner(sequence).with_patience(Patience { label: 0, is_repeatable: false });
    let claim = LockClaim { owner: patient(1), start_ts: None, token: None };
    let (to, read) = (world.await_sequencer(COORDINATOR), lock(&world, COORDINATOR, claim));
    granted(world.ask(to, read, SECOND_US));
    let commit = add_as(&mut world, patient(9), FIRST, b"");
    assert_eq!(world.answer(commit, SECOND_US / 5), Some(Outcome::Rejected(Rejection::Aborted)));
    assert!(ends_transactions(&mut world));
}

/// Crashes nodes after a record of four orders. Returns false if they have fewer records.
fn survives_crash(mode: Mode, record: usize, victims: Victims) -> bool {
    let case = format!("{mode}: {victims:?} after record {record}");
    let mut shop = Shop::open(mode, [FIRST, SECOND], 2);
    shop.world.crash_after_record(record, victims);
    let outcomes = shop.sell(&[true, true, false, true]);
    assert_eq!(outcomes.iter().filter_map(false_condition).count(), 2, "{case}: {outcomes:?}");
    assert!(ends_transactions(&mut shop.world), "{case}");
    let has_crashed = !shop.world.awaits_record_crash();
    shop.assert_sold_out(2);
    has_crashed
}

#[test]
fn updates_of_one_row_survive_crashes() {
    assert!(survives_crash(Mode::Raft, 22, Victims::All));
    assert!(survives_crash(Mode::Chain, 18, Victims::Writer));
}

#[test]
#[ignore = "nightly"]
fn updates_of_one_row_survive_a_crash_after_any_record() {
    for mode in [Mode::Raft, Mode::Chain] {
        for victims in [Victims::Writer, Victims::All] {
            assert!((0..).take_while(|it| survives_crash(mode, *it, victims)).count() >= 30);
        }
    }
}
