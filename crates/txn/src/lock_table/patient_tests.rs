//! Patient transactions: their queues, their cycles, and their reserved locks.

use palisade_wire::{
    LockChange, Patience, SessionId,
    Strength::{Exclusive, KeyShared, Shared, Update},
};

use super::*;
use crate::LockEvent::{Deadlock, Granted, TimedOut, Wounded};

/// Transactions from this number on follow wound-wait. Each starts at its number, in seconds.
const PLAIN: u64 = 100;

fn txn(number: u64) -> TxnId {
    let plain = TxnId { session: SessionId(number), sequence: 1 };
    let patience = Patience { label: number as u32, is_repeatable: false };
    if number < PLAIN { plain.with_patience(patience) } else { plain }
}

/// Makes requests whose tickets, numbers and times of arrival count up.
struct Desk {
    table: LockTable,
    last: u32,
}

impl Desk {
    fn new() -> Self {
        Self { table: LockTable::new(RangeId(1), 70), last: 0 }
    }

    /// Returns the ticket of a request that waits.
    fn lock(&mut self, owner: u64, key: &str, strength: Strength) -> Option<u64> {
        self.send(owner, key, strength, self.last + 1)
    }

    fn send(&mut self, owner: u64, key: &str, strength: Strength, number: u32) -> Option<u64> {
        self.last += 1;
        let (txn, ticket) = (txn(owner), u64::from(self.last));
        let born_ts = Timestamp::from_physical_us(owner % PLAIN * 1_000_000);
        let claim = LockClaim { owner: txn, start_ts: Some(born_ts), token: None };
        self.table.enter(claim, born_ts, 0).unwrap();
        let arrival_ts = Timestamp::from_physical_us(1_000_000_000 + ticket);
        let priority = Priority { start_ts: if owner < PLAIN { arrival_ts } else { born_ts }, txn };
        let lock = [(Span::key(key.as_bytes()), strength)];
        let request = LockRequest { number, ..LockRequest::new(ticket, priority, lock, ticket) };
        (!self.table.request(request).unwrap()).then_some(ticket)
    }

    fn hold(&mut self, owner: u64, key: &str, strength: Strength) {
        assert_eq!(self.lock(owner, key, strength), None, "{owner} waits for {key}");
    }

    fn wait(&mut self, owner: u64, key: &str, strength: Strength) -> u64 {
        let ticket = self.lock(owner, key, strength).expect("it waits");
        assert_eq!(self.events(), []);
        ticket
    }

    fn end(&mut self, owner: u64) -> Vec<(u64, LockEvent)> {
        self.table.release(txn(owner));
        self.events()
    }

    fn events(&mut self) -> Vec<(u64, LockEvent)> {
        std::iter::from_fn(|| self.table.next_event()).collect()
    }
}

#[test]
fn older_transactions_of_both_kinds_wait_for_a_patient_holder() {
    let mut desk = Desk::new();
    desk.hold(9, "k", Update);
    let (plain, patient) = (desk.wait(PLAIN + 1, "k", Shared), desk.wait(2, "k", Shared));
    assert_eq!(desk.end(9), [(plain, Granted), (patient, Granted)]);
}

#[test]
fn queue_has_the_order_of_arrival_also_after_a_request_is_sent_again() {
    let mut desk = Desk::new();
    desk.hold(5, "k", Update);
    let (young, old) = (desk.wait(9, "k", Update), desk.wait(1, "k", Update));
    desk.table.expire(young);
    assert_eq!(desk.events(), [(young, TimedOut)]);
    let again = desk.send(9, "k", Update, young as u32).unwrap();
    assert_eq!(desk.end(5), [(again, Granted)]);
    assert_eq!(desk.end(9), [(old, Granted)]);
}

#[test]
fn lock_of_a_key_admits_an_update_and_no_delete() {
    let mut desk = Desk::new();
    desk.hold(1, "k", KeyShared);
    desk.hold(2, "k", Update);
    desk.hold(3, "k", KeyShared);
    let delete = desk.wait(2, "k", Exclusive);
    assert_eq!((desk.end(1), desk.end(3)), (vec![], vec![(delete, Granted)]));
}

#[test]
fn holder_passes_the_request_that_waits_for_it() {
    for holder in [1, PLAIN + 1] {
        let mut desk = Desk::new();
        desk.hold(holder, "k", Shared);
        let writer = desk.wait(2, "k", Exclusive);
        desk.hold(holder, "k", Exclusive);
        assert_eq!(desk.end(holder), [(writer, Granted)]);
    }
}

#[test]
fn youngest_member_of_a_cycle_stops_waiting_and_keeps_its_locks() {
    let mut desk = Desk::new();
    for (owner, key) in [(1, "a"), (3, "b"), (2, "c")] {
        desk.hold(owner, key, Update);
    }
    let (first, victim) = (desk.wait(1, "b", Update), desk.wait(3, "c", Update));
    desk.lock(2, "a", Update).unwrap();
    assert_eq!(desk.events(), [(victim, Deadlock { label: 2 })]);
    assert_eq!(desk.end(3), [(first, Granted)]);
}

#[test]
fn cycle_through_any_of_several_holders_is_found() {
    let mut desk = Desk::new();
    (1..=3).for_each(|owner| desk.hold(owner, "k", Shared));
    desk.wait(2, "k", Update);
    let victim = desk.lock(3, "k", Update).unwrap();
    assert_eq!(desk.events(), [(victim, Deadlock { label: 2 })]);
}

#[test]
fn cycle_through_a_queue_is_reordered() {
    let mut desk = Desk::new();
    desk.hold(1, "table", Shared);
    desk.hold(3, "row", Update);
    desk.wait(2, "table", Exclusive);
    let reader = desk.wait(3, "table", Shared);
    let last = desk.lock(1, "row", Update).unwrap();
    assert_eq!(desk.events(), [(reader, Granted)]);
    assert_eq!(desk.end(3), [(last, Granted)]);
}

#[test]
fn mixed_cycle_ends_the_plain_member_unless_that_is_much_older() {
    for (plain, is_wounded) in [(PLAIN + 9, true), (PLAIN + 7, false)] {
        let mut desk = Desk::new();
        desk.hold(10, "a", Update);
        desk.hold(plain, "b", Exclusive);
        let (other, own) = (desk.wait(plain, "a", Exclusive), desk.lock(10, "b", Update).unwrap());
        let expected = match is_wounded {
            true => vec![(other, Wounded), (own, Granted)],
            false => vec![(own, Deadlock { label: 0 })],
        };
        assert_eq!(desk.events(), expected);
    }
}

#[test]
fn release_by_number_keeps_earlier_locks_on_the_same_key() {
    let mut desk = Desk::new();
    desk.hold(1, "k", Shared);
    desk.hold(2, "other", Update);
    desk.hold(1, "k", Exclusive);
    let (own, reader) = (desk.wait(1, "other", Update), desk.wait(3, "k", Shared));
    desk.table.change(txn(1), &LockChange::Release(2..9));
    assert_eq!(desk.events(), [(own, Wounded), (reader, Granted)]);
    desk.end(3);
    let writer = desk.wait(4, "k", Update);
    assert_eq!(desk.end(1), [(writer, Granted)]);
}

#[test]
fn abort_reserves_the_locks_of_reads_under_a_new_token() {
    let mut desk = Desk::new();
    desk.hold(1, "read", Update);
    assert_eq!(desk.send(1, "written", Update, OF_COMMIT), None);
    let token = desk.table.token_of(txn(1)).unwrap();
    desk.table.prepare(txn(1));
    let (of_read, of_write) = (desk.wait(2, "read", Update), desk.wait(3, "written", Update));
    assert!(!desk.table.blocks_older(txn(1)));
    desk.table.abort(txn(1));
    assert_eq!(desk.events(), [(of_write, Granted)]);
    assert!(!desk.table.is_held(txn(1), token));
    desk.hold(1, "read", Update);
    assert_eq!(desk.end(1), [(of_read, Granted)]);
}

#[test]
fn next_leader_reserves_the_locks_that_are_still_free_until_their_owner_is_idle() {
    let (mut old, mut new) = (Desk::new(), Desk::new());
    old.hold(1, "a", Update);
    old.hold(1, "b", Update);
    old.hold(PLAIN, "c", Exclusive);
    new.hold(2, "b", Update);
    old.table.hand_over(1_000).into_iter().for_each(|owner| new.table.inherit(owner, 5_000));
    new.hold(3, "c", Update);
    assert_eq!(new.end(2), []);
    new.hold(3, "b", Update);
    assert!(!new.table.has_locked(txn(1), Update, [&b"a"[..]].into_iter()), "a commit asks");
    new.table.expire(4_000 + IDLE_US - 1);
    assert!(new.table.token_of(txn(1)).is_some());
    new.table.expire(4_000 + IDLE_US);
    new.hold(4, "a", Update);
}

#[test]
fn late_hand_over_does_not_undo_a_release() {
    let (mut old, mut new) = (Desk::new(), Desk::new());
    old.hold(1, "a", Update);
    old.hold(1, "b", Update);
    let handed = old.table.hand_over(0).remove(0);
    new.table.inherit(handed.clone(), 0);
    new.table.change(txn(1), &LockChange::Release(2..3));
    new.table.inherit(handed, 0);
    new.hold(2, "b", Update);
    new.wait(2, "a", Update);
}

/// No correct client sends such a request, and a prepared transaction can't be wounded.
#[test]
fn search_ends_if_a_prepared_transaction_closes_a_cycle() {
    let mut desk = Desk::new();
    desk.hold(1, "a", Update);
    desk.hold(PLAIN + 5, "b", Exclusive);
    desk.table.prepare(txn(PLAIN + 5));
    let read = desk.wait(1, "b", Shared);
    let priority = Priority { start_ts: Timestamp::MAX, txn: txn(PLAIN + 5) };
    let commit = LockRequest::new(9, priority, [(Span::key(b"a"), Exclusive)], 9);
    assert_eq!(desk.table.request(LockRequest { keeps: false, ..commit }), Ok(false));
    desk.table.resolve(txn(PLAIN + 5));
    assert!(desk.events().contains(&(read, Granted)));
}

/// Transactions of both kinds request random locks. Those that do not wait end in turn, and victims
/// end too. A cycle that the table has missed would leave some waiting.
#[test]
fn random_waits_all_end() {
    let mut random = fastrand::Rng::with_seed(3);
    let mut deadlocks = 0;
    for _ in 0..3_000 {
        let (mut desk, mut waiting) = (Desk::new(), BTreeMap::new());
        let mut open = vec![1, 2, 3, 4, PLAIN + 1, PLAIN + 5];
        for step in 0.. {
            let running = open.iter().filter(|owner| !waiting.values().any(|it| it == *owner));
            let Some(&owner) = random.choice(Vec::from_iter(running)) else { break };
            if step < 14 {
                let strengths =
                    if owner < PLAIN { &Strength::ALL[..] } else { &[Shared, Exclusive] };
                let (key, strength) =
                    (["a", "b", "c"][random.usize(..3)], random.choice(strengths));
                waiting.extend(desk.lock(owner, key, *strength.unwrap()).map(|it| (it, owner)));
            } else {
                desk.table.release(txn(owner));
                open.retain(|other| *other != owner);
            }
            while let Some((ticket, event)) = desk.table.next_event() {
                let owner = waiting.remove(&ticket).unwrap();
                if let Deadlock { .. } = event {
                    desk.table.release(txn(owner));
                    deadlocks += 1;
                }
            }
        }
        assert!(open.is_empty() && desk.table.is_empty(), "{open:?} wait: {:#?}", desk.table);
    }
    assert!(deadlocks > 300, "{deadlocks}");
}
