use palisade_wire::{MAX_LOCKS, SessionId};

use super::*;
use crate::{
    Strength::{Exclusive, Shared},
    escalation::MAX_SPANS,
    footprint::tests::{footprint, key},
    lock_spans::conflict,
};

fn txn(number: u64) -> TxnId {
    TxnId { session: SessionId(number), sequence: 1 }
}

fn ts(us: u64) -> Timestamp {
    Timestamp::from_physical_us(us)
}

fn token(number: u64) -> LockToken {
    LockToken { range: RangeId(1), term: 0, number }
}

/// A lock table with transactions that start at their numbers, and tickets that count up.
struct Desk {
    table: LockTable,
    tickets: u64,
    now_us: u64,
}

impl Desk {
    fn new() -> Self {
        Self { table: LockTable::new(RangeId(1), 70), tickets: 0, now_us: 0 }
    }

    fn claim(number: u64) -> LockClaim {
        LockClaim { owner: txn(number), start_ts: None, token: None }
    }

    fn ask(&mut self, number: u64, keeps: bool, wants: Vec<(Span, Strength)>) -> (u64, bool) {
        let mut priority = Priority { start_ts: ts(number), txn: txn(number) };
        if keeps {
            let grant = self.table.enter(Self::claim(number), ts(number), self.now_us).unwrap();
            priority.start_ts = grant.start_ts;
        }
        self.tickets += 1;
        let (ticket, deadline_us) = (self.tickets, self.now_us + 1_000);
        let request =
            LockRequest { keeps, ..LockRequest::new(ticket, priority, wants, deadline_us) };
        (ticket, self.table.request(request).unwrap())
    }

    fn lock(&mut self, number: u64, key: &[u8], strength: Strength) -> (u64, bool) {
        self.ask(number, true, vec![(Span::key(key), strength)])
    }

    fn lock_staged(&mut self, number: u64, footprint: Footprint) -> (u64, bool) {
        let (ticket, _) = self.ask(number, true, Vec::new());
        let priority = Priority { start_ts: ts(number), txn: txn(number) };
        let mut request = LockRequest::new(ticket, priority, Vec::new(), u64::MAX);
        request.footprint = Some(footprint);
        (ticket, self.table.request(request).unwrap())
    }

    fn events(&mut self) -> Vec<(u64, LockEvent)> {
        std::iter::from_fn(|| self.table.next_event()).collect()
    }

    fn holds(&self, number: u64) -> bool {
        self.table.owners.contains_key(&txn(number))
    }
}

#[test]
fn shared_locks_coexist_and_block_younger_writer() {
    let mut desk = Desk::new();
    assert!(desk.lock(1, b"k", Shared).1 && desk.lock(2, b"k", Shared).1);
    let (ticket, granted) = desk.lock(3, b"k", Exclusive);
    assert!(!granted && desk.lock(3, b"other", Exclusive).1);
    desk.table.release(txn(1));
    assert_eq!(desk.events(), []);
    desk.table.release(txn(2));
    assert_eq!(desk.events(), [(ticket, LockEvent::Granted)]);
}

#[test]
fn lock_of_a_span_does_not_stand_for_the_lock_of_its_first_key() {
    let mut desk = Desk::new();
    let span = Span { begin: "a".into(), end: Some("c".into()) };
    assert!(desk.ask(1, true, vec![(span, Exclusive)]).1 && desk.lock(1, b"k", Exclusive).1);
    let has_locked = |key: &[u8]| desk.table.has_locked(txn(1), Exclusive, [key].into_iter());
    assert!(has_locked(b"k") && !has_locked(b"a"));
}

#[test]
fn older_transaction_wounds_younger_holder() {
    let mut desk = Desk::new();
    assert!(desk.lock(5, b"k", Exclusive).1);
    assert!(desk.lock(1, b"other", Exclusive).1);
    let (waits, granted) = desk.lock(5, b"other", Shared);
    assert!(!granted);
    assert!(desk.lock(2, b"k", Shared).1);
    assert_eq!(desk.events(), [(waits, LockEvent::Wounded)]);
    assert!(!desk.holds(5) && !desk.table.is_held(txn(5), token(70)));
    // Its old token is refused. Without a token it registers again, and gets a new one.
    let claim = LockClaim { token: Some(token(70)), ..Desk::claim(5) };
    assert_eq!(desk.table.enter(claim, ts(9), 0), Err(LockError::Lost));
    let claim = LockClaim { start_ts: Some(ts(5)), ..Desk::claim(5) };
    let again = desk.table.enter(claim, ts(9), 0).unwrap();
    assert_eq!((again.start_ts, again.token), (ts(5), token(73)));
}

#[test]
fn token_is_valid_only_in_its_term() {
    let mut desk = Desk::new();
    desk.table.begin_term(3);
    let before = desk.table.enter(Desk::claim(1), ts(1), 0).unwrap();
    desk.table.end_term();
    desk.table.begin_term(4);
    let claim = Desk::claim(1).granted(before);
    assert_eq!(desk.table.enter(claim, ts(9), 0), Err(LockError::Lost));
    // A token with the same number and another term is not valid.
    let after = desk.table.enter(Desk::claim(1), ts(1), 0).unwrap();
    let token = LockToken { term: 3, ..after.token };
    assert!(!desk.table.is_held(txn(1), token) && desk.table.is_held(txn(1), after.token));
}

/// Two readers of a key that both upgrade to a write do not deadlock: the younger is wounded.
#[test]
fn upgrade_conflict_wounds_younger_reader() {
    let mut desk = Desk::new();
    assert!(desk.lock(1, b"k", Shared).1 && desk.lock(2, b"k", Shared).1);
    let (younger, granted) = desk.lock(2, b"k", Exclusive);
    assert!(!granted && desk.lock(1, b"k", Exclusive).1);
    assert_eq!(desk.events(), [(younger, LockEvent::Wounded)]);
}

#[test]
fn span_lock_blocks_phantoms_but_not_adjacent_keys() {
    let mut desk = Desk::new();
    let span = Span { begin: "b".into(), end: Some("d".into()) };
    assert!(desk.ask(1, true, vec![(span, Shared)]).1);
    for (key, free) in [("a", true), ("b", false), ("bb", false), ("d", true)] {
        assert_eq!(desk.ask(9, false, vec![(Span::key(key.as_bytes()), Exclusive)]).1, free);
    }
    assert!(desk.lock(2, b"c", Shared).1);
    // A span without an end.
    assert!(!desk.ask(3, true, vec![(Span { begin: "c".into(), end: None }, Exclusive)]).1);
    assert!(desk.ask(0, true, vec![(Span { begin: "c".into(), end: None }, Exclusive)]).1);
    assert!(!desk.holds(1) && !desk.holds(2));
}

#[test]
fn reader_does_not_overtake_older_waiting_writer() {
    let mut desk = Desk::new();
    assert!(desk.lock(1, b"k", Shared).1);
    let (writer, _) = desk.ask(2, false, vec![(Span::key(b"k"), Exclusive)]);
    let (reader, granted) = desk.lock(3, b"k", Shared);
    assert!(!granted);
    desk.table.release(txn(1));
    // The writer keeps no locks, so the reader is granted right after it.
    assert_eq!(desk.events(), [(writer, LockEvent::Granted), (reader, LockEvent::Granted)]);
}

#[test]
fn wait_timeout_denies_lock_and_idle_timeout_releases_all() {
    let mut desk = Desk::new();
    assert!(desk.lock(1, b"k", Exclusive).1);
    assert!(desk.lock(2, b"own", Exclusive).1);
    let (ticket, _) = desk.lock(2, b"k", Exclusive);
    desk.table.expire(999);
    assert_eq!(desk.events(), []);
    desk.table.expire(1_000);
    assert_eq!(desk.events(), [(ticket, LockEvent::TimedOut)]);
    desk.table.release(txn(1));
    assert!(desk.events().is_empty() && desk.lock(3, b"k", Exclusive).1);
    assert!(desk.holds(2));
    desk.table.expire(IDLE_US + 999);
    assert!(desk.holds(2) && !desk.holds(3));
    desk.table.expire(IDLE_US + 1_000);
    assert!(desk.table.is_empty() && desk.table.spans.is_empty());
}

/// The idle time restarts when a request stops waiting.
#[test]
fn idle_time_restarts_when_wait_ends() {
    let mut desk = Desk::new();
    assert!(desk.lock(1, b"k", Exclusive).1);
    let (ticket, _) = desk.lock(2, b"k", Exclusive);
    desk.table.expire(900);
    desk.table.release(txn(1));
    assert_eq!(desk.events(), [(ticket, LockEvent::Granted)]);
    desk.table.expire(IDLE_US + 899);
    assert!(desk.holds(2));
    desk.table.expire(IDLE_US + 900);
    assert!(!desk.holds(2));
}

/// Compares the table with a list of all grants. No grants conflict, no request is forgotten,
/// the oldest transaction is never wounded, and a table whose transactions have ended is empty.
#[test]
fn random_requests_cause_no_conflict_deadlock_or_lost_wake() {
    for seed in 0..400 {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut desk = Desk::new();
        let mut granted: Vec<(u64, Span, Strength)> = Vec::new();
        let mut asked = BTreeMap::new();
        let owners = random.u64(2..12);
        for _ in 0..200 {
            let number = random.u64(0..owners);
            let oldest = desk.table.owners.values().map(|owner| owner.priority).min();
            let released = random.u8(0..5) == 0;
            if released {
                desk.table.release(txn(number));
            } else if random.u8(0..20) == 0 {
                desk.now_us += random.u64(0..2_000);
                desk.table.expire(desk.now_us);
            } else {
                let keeps = random.u8(0..4) > 0;
                let number = if keeps { number } else { random.u64(0..20) + 100 };
                let wants: Vec<_> =
                    (0..random.usize(1..4)).map(|_| draw_want(&mut random)).collect();
                let (ticket, at_once) = desk.ask(number, keeps, wants.clone());
                if at_once && keeps {
                    granted.extend(wants.into_iter().map(|(span, s)| (number, span, s)));
                } else if !at_once {
                    asked.insert(ticket, (number, keeps, wants));
                }
            }
            for (ticket, event) in desk.events() {
                let (number, keeps, wants): (_, _, Vec<_>) =
                    asked.remove(&ticket).expect("it waited");
                if event == LockEvent::Granted && keeps {
                    granted.extend(wants.into_iter().map(|(span, s)| (number, span, s)));
                }
            }
            granted.retain(|(number, ..)| desk.holds(*number));
            check(&desk.table, &granted, asked.len());
            if let Some(oldest) = oldest.filter(|_| !released && desk.now_us < IDLE_US) {
                let now = desk.table.owners.values().map(|owner| owner.priority).min();
                assert!(now.is_some_and(|now| now <= oldest), "seed {seed}: {oldest:?}");
            }
        }
        for number in 0..owners {
            desk.table.release(txn(number));
        }
        desk.events();
        assert!(desk.table.is_empty() && desk.table.spans.is_empty(), "seed {seed}");
        assert!(desk.table.behind.is_empty() && desk.table.waiting.is_empty(), "seed {seed}");
    }
}

fn draw_want(random: &mut fastrand::Rng) -> (Span, Strength) {
    let strength = if random.bool() { Shared } else { Exclusive };
    let (one, other) = (random.u8(0..8), random.u8(0..8));
    let key = |at: u8| bytes::Bytes::copy_from_slice(&[at]);
    let span = match random.u8(0..4) {
        0 if one < other => Span { begin: key(one), end: Some(key(other)) },
        1 => Span { begin: key(one), end: None },
        _ => Span::key(&[one]),
    };
    (span, strength)
}

fn check(table: &LockTable, granted: &[(u64, Span, Strength)], waiting: usize) {
    for (at, (one, span, strength)) in granted.iter().enumerate() {
        for (other, with, held) in &granted[..at] {
            let (this, that) = ((span.clone(), *strength), (with.clone(), *held));
            let both = one != other && conflict(&[this], &[that]);
            assert!(!both, "{one} and {other} both have {span:?}");
        }
        let mut holders = table.spans.holders(span);
        assert!(holders.any(|hold| hold.owner == txn(*one) && hold.strength >= *strength));
    }
    assert_eq!(table.waiting.len(), waiting);
    let wanted = table.waiting.values().map(|waiting| waiting.request.wants.len());
    assert_eq!(table.locks, granted.len() + wanted.sum::<usize>());
    for (place, Waiting { request, behind, .. }) in &table.waiting {
        assert!(table.older_obstacle(request).is_some(), "{request:?} waits for nothing");
        assert!(table.behind[behind].contains(place));
        match behind {
            Obstacle::Owner(txn) => assert!(table.owners[txn].priority < request.priority),
            Obstacle::Request(before) => {
                let is_waiting = before < place && table.waiting.contains_key(before);
                assert!(is_waiting, "{place:?} waits behind no request");
            }
        }
    }
}

/// Another range decides about a prepared transaction, so even an older one waits for its locks.
#[test]
fn prepared_transaction_keeps_locks_until_resolved() {
    let mut desk = Desk::new();
    assert!(desk.lock(5, b"k", Exclusive).1);
    desk.table.prepare(txn(5));
    assert!(!desk.table.blocks_older(txn(5)));
    let (younger, granted) = desk.lock(7, b"k", Shared);
    assert!(!granted && !desk.table.blocks_older(txn(5)));
    let (older, granted) = desk.lock(2, b"k", Shared);
    assert!(!granted && desk.table.blocks_older(txn(5)));
    desk.table.release(txn(5));
    desk.table.expire(900);
    assert!(desk.holds(5) && desk.events().is_empty());
    assert_eq!(desk.table.enter(Desk::claim(5), ts(9), 0), Err(LockError::Lost), "a late read");
    desk.table.resolve(txn(5));
    assert_eq!(desk.events(), [(older, LockEvent::Granted), (younger, LockEvent::Granted)]);
}

#[test]
fn restored_transaction_excludes_others() {
    let mut desk = Desk::new();
    desk.table.begin_term(3);
    let born = Priority { start_ts: ts(5), txn: txn(5) };
    let locks = vec![(Span::key(b"r"), Shared), (Span::key(b"w"), Exclusive)];
    desk.table.restore(born, &locks, None);
    assert!(desk.lock(2, b"r", Shared).1 && !desk.lock(2, b"w", Shared).1);
    assert!(!desk.lock(1, b"r", Exclusive).1 && desk.table.blocks_older(txn(5)));
    desk.table.resolve(txn(5));
    assert_eq!(desk.events().len(), 2);
}

#[test]
fn lock_is_free_if_no_other_transaction_holds_or_awaits_it() {
    let mut desk = Desk::new();
    assert!(desk.lock(5, b"k", Shared).1);
    assert!(!desk.lock(6, b"k", Exclusive).1);
    let is_free = |number, strength| {
        let priority = Priority { start_ts: ts(number), txn: txn(number) };
        let wants = vec![(Span::key(b"k"), strength)];
        let request = LockRequest::new(99, priority, wants, 0);
        desk.table.is_free(&request)
    };
    assert!(is_free(1, Shared) && is_free(5, Exclusive));
    // An older transaction could take the lock, but that would end the younger one.
    assert!(!is_free(1, Exclusive) && !is_free(9, Shared));
}

#[test]
fn staged_keys_are_locked_by_wound_wait_and_leave_the_keys_between_them_free() {
    let mut desk = Desk::new();
    for (number, locked) in [(1, 10), (5, 20), (6, 21)] {
        assert!(desk.lock(number, &key(locked), Shared).1);
    }
    let (staged, is_granted) = desk.lock_staged(2, footprint((0..100).step_by(2)));
    assert!(!is_granted, "an older transaction has read a key");
    let (reader, is_granted) = desk.lock(7, &key(30), Shared);
    assert!(!is_granted && desk.lock(8, &key(31), Exclusive).1);

    desk.table.release(txn(1));
    assert_eq!(desk.events(), [(staged, LockEvent::Granted)]);
    assert!(!desk.holds(5) && desk.holds(6) && desk.holds(8));
    assert!(desk.lock_staged(9, footprint([41, 43])).1);
    let (second, _) = desk.lock_staged(10, footprint([45, 46]));

    desk.table.release(txn(2));
    assert_eq!(desk.events(), [(reader, LockEvent::Granted), (second, LockEvent::Granted)]);
}

#[test]
fn many_locks_become_spans_and_none_is_lost() {
    let mut desk = Desk::new();
    assert!(desk.lock(1, &key(3), Exclusive).1);
    let mut numbers = (0..3 * MAX_LOCKS as u32).step_by(2);
    let mut reads = numbers.by_ref().map(|number| desk.lock(2, &key(number), Shared));
    let (escalation, _) = reads.find(|(_, is_granted)| !is_granted).expect("a gap is locked");
    assert!(desk.lock(2, b"meanwhile", Exclusive).1);

    desk.table.release(txn(1));
    assert_eq!(desk.events(), [(escalation, LockEvent::Granted)]);
    assert!(desk.table.locks <= MAX_SPANS + 2);
    assert!(numbers.all(|number| desk.lock(2, &key(number), Shared).1));
    assert!(desk.lock(3, &key(4), Shared).1 && desk.lock(3, b"zone", Exclusive).1);
    assert!(!desk.lock(4, &key(6), Exclusive).1 && !desk.lock(5, b"meanwhile", Shared).1);

    (2..=5).for_each(|number| desk.table.release(txn(number)));
    assert!(desk.table.spans.is_empty() && desk.table.locks == 0);
}

#[test]
fn request_that_must_not_wound_is_not_escalated() {
    let mut desk = Desk::new();
    assert!(desk.lock(2, &key(3), Exclusive).1);
    let even = (0..MAX_LOCKS as u32).map(|number| (Span::key(&key(2 * number)), Exclusive));
    assert!(desk.ask(1, true, even.collect()).1);
    let priority = Priority { start_ts: ts(1), txn: txn(1) };
    let request = LockRequest::new(99, priority, vec![(Span::key(b"job"), Exclusive)], u64::MAX);
    assert_eq!(desk.table.request(LockRequest { may_escalate: false, ..request }), Ok(true));
    assert!(desk.holds(2));
}

#[test]
fn full_table_accepts_the_escalation_that_empties_it() {
    let mut desk = Desk::new();
    assert!(desk.ask(1, true, vec![(Span::key(b"key"), Shared); MAX_LOCKS_OF_ALL]).1);
    assert!(desk.lock(1, b"next", Shared).1);
    assert_eq!(desk.table.locks, 2);
}

#[test]
fn request_of_the_same_age_does_not_wound_an_owner_that_is_being_prepared() {
    let mut table = LockTable::new(RangeId(1), 0);
    let [older, own] = [1, 2].map(|sequence| {
        let txn = TxnId { session: SessionId(1), sequence };
        let claim = LockClaim { owner: txn, start_ts: None, token: None };
        Priority { start_ts: table.enter(claim, Timestamp::ZERO, 0).unwrap().start_ts, txn }
    });
    let request = |ticket, priority, keys: &[u8]| {
        let wants = keys.iter().map(|key| (Span::key(&[*key]), Exclusive));
        LockRequest::new(ticket, priority, wants, u64::MAX)
    };
    assert_eq!(table.request(request(1, older, b"a")), Ok(true));
    assert_eq!(table.request(request(2, own, b"b")), Ok(true));
    assert_eq!(table.request(request(3, own, b"ab")), Ok(false));
    assert_eq!(table.request(LockRequest { keeps: false, ..request(4, own, b"b") }), Ok(false));
    table.prepare(own.txn);
    assert!(table.is_prepared(own.txn));
}

#[test]
fn request_is_needless_only_for_exclusive_locks_that_no_older_one_awaits() {
    let mut desk = Desk::new();
    let has_locked =
        |desk: &Desk, keys: &[u8]| desk.table.has_locked(txn(3), Exclusive, keys.chunks(1));
    assert!(!has_locked(&desk, b"a"));
    desk.lock(1, b"c", Exclusive);
    desk.lock(3, b"a", Exclusive);
    desk.lock(3, b"b", Shared);
    desk.lock(4, b"a", Shared);
    assert_eq!([b"aa", b"ab", b"ac"].map(|keys| has_locked(&desk, keys)), [true, false, false]);
    desk.ask(2, true, vec![(Span::key(b"a"), Shared), (Span::key(b"c"), Shared)]);
    assert!(!has_locked(&desk, b"a"));
}
