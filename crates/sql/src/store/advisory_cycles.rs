//! Finds the cycles of waits that pass through advisory locks, which no range knows.
//!
//! A session that has waited for some time stores a *record* of the advisory locks that it holds
//! and awaits, and stores it again in each round of its search. The records add edges to the graph
//! of the ranges. The victim is the one with a record that has begun to wait last.
//!
//! A record may outlast its wait. So a cycle counts only once each of its records is two rounds
//! further: the second of those was sent after the cycle was first seen.

use std::{collections::BTreeMap, time::Instant};

use bytes::{BufMut, Bytes, BytesMut};
use palisade_client::{ClientError, Commit, Prefix, Timestamp};
use palisade_sql_plan::catalog::keys::Keys;
use palisade_sql_values::time::calendar::UNIX_EPOCH_US;
use palisade_wire::{
    Cycle, Decode, Encode, LockWait, Party, Patience, Pseudonym, RangeId, Reader, Remedy,
    WaitGraph, WireError, decode_exact,
};

use super::{
    advisory::{AdvisoryLocks, recording_client},
    databases::{Fault, Store},
};

/// A record of this age has no wait any more, in microseconds. The next search deletes it.
const RECORD_LIFETIME_US: u64 = 3_000_000;

/// The records that one search deletes, at most.
const MAX_DELETED: usize = 256;

/// Stands for the range in a wait for an advisory lock.
const NO_RANGE: RangeId = RangeId::CONTROL;

/// A waiting session.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Record {
    /// Its start is that of the wait.
    party: Party,
    round: u32,
    /// The keys of locks.
    awaited: Option<Bytes>,
    held: Vec<Bytes>,
}

type Records = BTreeMap<Pseudonym, Record>;

/// A session that waits for a lock of either kind.
#[derive(Clone, Copy)]
pub(super) struct WaitingSession<'a> {
    pub(super) store: &'a Store,
    pub(super) keys: Keys,
    pub(super) process_id: u32,
    pub(super) locks: &'a AdvisoryLocks,
    /// Stands for its transaction, if that has begun to lock.
    pub(super) own: Option<Pseudonym>,
    /// The key of the advisory lock that it waits for.
    pub(super) awaited: Option<&'a Bytes>,
    pub(super) since: Instant,
}

/// The search of one waiting session.
pub(super) struct AdvisorySearch<'a> {
    session: WaitingSession<'a>,
    /// `None` before the first round.
    record: Option<Record>,
    /// A cycle whose victim it is, with the records from when that was first seen.
    suspected: Option<(Cycle, Records)>,
}

impl<'a> AdvisorySearch<'a> {
    pub(super) fn new(session: WaitingSession<'a>) -> Self {
        Self { session, record: None, suspected: None }
    }

    /// Runs one round. If the session is the victim of a cycle, returns whom it waits for.
    pub(super) async fn find_own_deadlock(&mut self) -> Option<u32> {
        let WaitingSession { store, locks, own, awaited, .. } = self.session;
        let held = locks.granted_keys();
        let may_be_awaited = !held.is_empty() || awaited.is_some() && own.is_some();
        if !may_be_awaited || !store.has_patient_locks() || store.planted.is(Fault::UnseenCycles) {
            return None;
        }
        let first = self.first_record();
        let record = self.record.get_or_insert(first);
        (record.round, record.held) = (record.round + 1, held);
        let (own, stored) = (record.party.id, record.to_bytes());
        // After an error, the next round tries again.
        let records = self.exchange_records(stored).await.ok()?;
        let of_keys = store.wait_graph(store.environment.now()).await;
        let graph = with_advisory_waits(&of_keys, &records);
        match &self.suspected {
            Some((cycle, first)) if cycle.iter().all(|wait| graph.contains(wait)) => {
                let has_lasted = |wait: &LockWait| {
                    let Some(first) = first.get(&wait.waiter.id) else { return true };
                    let now = records.get(&wait.waiter.id);
                    now.is_some_and(|now| now.party == first.party && now.round >= first.round + 2)
                };
                cycle.iter().all(has_lasted).then(|| cycle[0].blocker.label())
            }
            _ => {
                let own_cycle = graph.remedy_of(own).filter(|(remedy, cycle)| {
                    *remedy == Remedy::GiveUp && cycle.iter().any(|wait| wait.range == NO_RANGE)
                });
                self.suspected = own_cycle.map(|(_, cycle)| (cycle, records));
                None
            }
        }
    }

    fn first_record(&self) -> Record {
        let WaitingSession { store, process_id, own, awaited, since, .. } = self.session;
        let waited_us = (store.environment.now() - since).as_micros() as i64;
        let began_us = store.environment.timestamp_us() - UNIX_EPOCH_US - waited_us;
        let party = Party {
            id: own.unwrap_or_else(|| Pseudonym(store.environment.random_u64())),
            start_ts: Timestamp::from_physical_us(began_us as u64),
            patience: Some(Patience { label: process_id, is_repeatable: false }),
        };
        Record { party, round: 0, awaited: awaited.cloned(), held: Vec::new() }
    }

    /// Stores the session's record, and returns those of all waiting sessions of its database.
    async fn exchange_records(&self, record: Bytes) -> Result<Records, ClientError> {
        let WaitingSession { store, locks, keys, .. } = self.session;
        let client = recording_client(&store.client);
        let key = locks.record_key(|| keys.wait_record(store.environment.random_u64()));
        let oldest_ts =
            client.put(key, record).await?.commit_ts.saturating_sub_us(RECORD_LIFETIME_US);
        let rows = client.scan(Prefix(keys.wait_records())).all().await?;
        let (live, old): (Vec<_>, Vec<_>) =
            rows.into_iter().partition(|row| row.version_ts > oldest_ts);
        if !old.is_empty() {
            let old = old.into_iter().take(MAX_DELETED);
            client.commit(old.fold(Commit::new(), |commit, row| commit.delete(row.key))).await?;
        }
        let records = live.into_iter().filter_map(|row| decode_exact::<Record>(row.value).ok());
        Ok(records.map(|record| (record.party.id, record)).collect())
    }
}

/// Adds the waits for advisory locks to those for keys. Only a session with a record sees the
/// result, so all others count as older, and pass no queue.
fn with_advisory_waits(of_keys: &WaitGraph, records: &Records) -> WaitGraph {
    let seen = |party: Party| {
        let patience = Some(Patience { label: party.label(), is_repeatable: false });
        let oldest = Party { start_ts: Timestamp::ZERO, patience, ..party };
        records.get(&party.id).map_or(oldest, |record| record.party)
    };
    // The order of a queue does not hold up a request that also waits for a holder.
    let matters = |wait: &&LockWait| {
        !wait.is_queued || of_keys.waits_of(wait.waiter.id).iter().all(|other| other.is_queued)
    };
    let of_keys = of_keys.waits().filter(matters).map(|wait| LockWait {
        waiter: seen(wait.waiter),
        blocker: seen(wait.blocker),
        is_queued: false,
        ..*wait
    });
    let held =
        records.values().flat_map(|record| record.held.iter().map(move |key| (key, record.party)));
    let holders: BTreeMap<_, _> = held.collect();
    let advisory = records.values().filter_map(|record| {
        let (waiter, blocker) = (record.party, *holders.get(record.awaited.as_ref()?)?);
        let number = waiter.start_ts.to_bits() as u32;
        let wait =
            LockWait { range: NO_RANGE, waiter, number, waited_us: 0, blocker, is_queued: false };
        (waiter.id != blocker.id).then_some(wait)
    });
    of_keys.chain(advisory).collect()
}

impl Record {
    fn to_bytes(&self) -> Bytes {
        let mut out = BytesMut::new();
        self.party.encode(&mut out);
        out.put_u32_le(self.round);
        self.awaited.clone().unwrap_or_default().encode(&mut out);
        out.put_u16_le(self.held.len().try_into().expect("a session holds few locks"));
        self.held.iter().for_each(|key| key.encode(&mut out));
        out.freeze()
    }
}

impl Decode for Record {
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        let (party, round) = (Party::decode(reader)?, reader.u32()?.min(u32::MAX - 2));
        let awaited = Some(reader.bytes()?).filter(|key| !key.is_empty());
        let count = reader.u16()?;
        Ok(Self { party, round, awaited, held: reader.list(count.into())? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The session 1 has the advisory lock and waits for a row of 2, which waits for that lock. The
    /// session 3 has begun to wait last, and is before 1 in the queue of the row.
    #[test]
    fn waiter_before_a_member_of_a_cycle_is_not_its_victim() {
        let party = |number: u32| Party {
            id: Pseudonym(number.into()),
            start_ts: Timestamp::from_physical_us(number.into()),
            patience: Some(Patience { label: number, is_repeatable: false }),
        };
        let of_keys = [(1, 2, false), (1, 3, true), (3, 2, false)].map(|(from, to, is_queued)| {
            let (waiter, blocker) = (party(from), party(to));
            LockWait { range: RangeId(1), waiter, number: 1, waited_us: 0, blocker, is_queued }
        });
        let records = [(1, None, "lock"), (2, Some("lock"), "second"), (3, None, "third")];
        let records = records.map(|(number, awaited, held)| {
            let (party, awaited) = (party(number), awaited.map(Bytes::from));
            (party.id, Record { party, round: 1, awaited, held: vec![held.into()] })
        });
        let graph = with_advisory_waits(&of_keys.into_iter().collect(), &records.into());
        let remedy = |number| graph.remedy_of(Pseudonym(number)).map(|(remedy, _)| remedy);
        assert_eq!([1, 2, 3].map(remedy), [None, Some(Remedy::GiveUp), None]);
    }
}
