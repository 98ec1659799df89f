//! Keys expire as their writers have asked: not early, not after a later write, and in the end.
//!
//! The model follows a watch of all keys, so it also shows that a watch sees each delete. Writers
//! delete no key, so all deletes are those of expiry.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_router::{DataChange, WatchEvent};
use palisade_wire::{ExpiryRecord, LEASE_ENDED, LeaseId, RecordKey, Row};

/// The prefix of the keys that may expire.
pub(crate) const EXPIRING_PREFIX: &[u8] = b"user/";

pub(super) const NOT_EARLY: &str = "nothing expires before its deadline";
const NOT_REWRITTEN: &str = "a later write removes an expiry";
const TOGETHER: &str = "the keys of a lease are deleted together";
const SURVIVES: &str = "a lease that is renewed survives";
const WATCHED: &str = "a watch sees each expiry";

/// The name of an invariant that is violated, and the details.
pub(super) type Broken = (&'static str, String);

/// What the holder of a lease does with it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Holding {
    Renews,
    HasAbandoned,
    Revokes,
}

#[derive(Debug, Default)]
pub(crate) struct Expiries {
    /// Each key with a value, with its expiry and the timestamp of that.
    keys: BTreeMap<Bytes, Option<(ExpiryRecord, Timestamp)>>,
    /// The first deadline of each value, and whether its expiry was changed after that. Its row may
    /// have expired before that change.
    first_deadlines: BTreeMap<Bytes, (Timestamp, bool)>,
    /// The last renewal of each lease, or `None` once it has ended.
    leases: BTreeMap<LeaseId, Option<Timestamp>>,
    pub(crate) holders: BTreeMap<LeaseId, Holding>,
    /// The number of keys that have expired.
    pub(crate) expired: u64,
}

impl Expiries {
    pub(crate) const IN_THE_END: &str = "all that is due expires in the end";

    /// Checks the changes of one transaction, and applies them. Those of keys come first.
    pub(crate) fn apply(&mut self, events: &[WatchEvent]) -> Result<(), Broken> {
        let (mut deleted, mut removed, mut emptied) = (Vec::new(), Vec::new(), BTreeSet::new());
        for WatchEvent { change, commit_ts } in events {
            match change {
                DataChange::Put { key, .. } if key.starts_with(EXPIRING_PREFIX) => {
                    self.keys.insert(key.clone(), None);
                    self.first_deadlines.insert(key.clone(), (Timestamp::MAX, false));
                }
                DataChange::Delete { key } if key.starts_with(EXPIRING_PREFIX) => deleted.push(key),
                DataChange::Put { key, value } => match RecordKey::parse(key) {
                    Some(RecordKey::Expiry(key)) => match ExpiryRecord::from_bytes(value) {
                        Some(ExpiryRecord::Removed) => removed.push(key),
                        record => self.set_expiry(key, record, *commit_ts),
                    },
                    Some(RecordKey::Lease(lease) | RecordKey::Renewal(lease)) => {
                        self.write_lease(lease, value, *commit_ts)?;
                    }
                    Some(RecordKey::Attachment(..)) | None => {}
                },
                DataChange::Delete { key } => match RecordKey::parse(key) {
                    Some(RecordKey::Expiry(key)) => removed.push(key),
                    Some(RecordKey::Lease(lease)) => {
                        self.leases.remove(&lease);
                        emptied.insert(lease);
                    }
                    _ => {}
                },
                DataChange::DeleteSpan(_) => {}
            }
        }
        for key in deleted {
            emptied.extend(self.expire(key, events[0].commit_ts)?);
        }
        removed.into_iter().for_each(|key| self.set_expiry(key, None, events[0].commit_ts));
        let left = self.keys.iter().find(|(_, expiry)| {
            matches!(expiry, Some((ExpiryRecord::Lease(lease), _)) if emptied.contains(lease))
        });
        left.map_or(Ok(()), |(key, _)| Err((TOGETHER, format!("{key:?} is left"))))
    }

    fn set_expiry(&mut self, key: &[u8], record: Option<ExpiryRecord>, at_ts: Timestamp) {
        let (Some(expiry), Some((first_ts, is_late))) =
            (self.keys.get_mut(key), self.first_deadlines.get_mut(key))
        else {
            return;
        };
        *expiry = record.map(|record| (record, at_ts));
        *is_late |= *first_ts <= at_ts;
        *first_ts = record.map_or(Timestamp::MAX, |it| it.deadline().ts(at_ts)).min(*first_ts);
    }

    /// Checks the delete of a key. Returns its lease.
    fn expire(&mut self, key: &Bytes, at_ts: Timestamp) -> Result<Option<LeaseId>, Broken> {
        self.expired += 1;
        let detail = |expiry| format!("{key:?} is deleted at {at_ts:?}, with {expiry:?}");
        let is_changed_late = self.first_deadlines.remove(key).is_some_and(|(_, is_late)| is_late);
        match self.keys.remove(key).flatten() {
            _ if is_changed_late => Ok(None),
            None => Err((NOT_REWRITTEN, detail(None))),
            Some((record, set_ts)) if record.deadline().ts(set_ts) <= at_ts => Ok(None),
            Some((ExpiryRecord::Lease(lease), _))
                if self.leases.get(&lease).is_none_or(Option::is_none) =>
            {
                Ok(Some(lease))
            }
            expiry => Err((NOT_EARLY, detail(expiry))),
        }
    }

    fn write_lease(&mut self, id: LeaseId, value: &[u8], at_ts: Timestamp) -> Result<(), Broken> {
        let has_ended = value == LEASE_ENDED;
        let renewed_ts = self.leases.insert(id, (!has_ended).then_some(at_ts)).flatten();
        let Some(renewed_ts) = renewed_ts.filter(|_| has_ended) else { return Ok(()) };
        let (age_us, ttl) = (at_ts.physical_us() - renewed_ts.physical_us(), id.ttl());
        let detail = format!("{id} of {ttl:?} ends at {at_ts:?}, {age_us} us after a renewal");
        match self.holders.get(&id) {
            Some(Holding::Revokes) => Ok(()),
            _ if u128::from(age_us) < ttl.as_micros() => Err((NOT_EARLY, detail)),
            Some(Holding::Renews) => Err((SURVIVES, detail)),
            Some(Holding::HasAbandoned) | None => Ok(()),
        }
    }

    /// Returns a lease or a key that has yet to expire.
    pub(crate) fn unexpired(&self) -> Option<String> {
        let key = self.keys.iter().find(|(_, expiry)| expiry.is_some());
        let lease = self.leases.first_key_value();
        key.map(|key| format!("{key:?}")).or_else(|| lease.map(|lease| format!("{lease:?}")))
    }

    /// Compares the model with the stored rows, once everything has expired.
    pub(crate) fn check_rows(&self, rows: &[Row]) -> Result<(), Broken> {
        let stored = rows.iter().map(|row| &row.key);
        let keys: Vec<_> = stored.clone().filter(|key| key.starts_with(EXPIRING_PREFIX)).collect();
        if !keys.iter().copied().eq(self.keys.keys()) {
            return Err((WATCHED, format!("{keys:?} are stored, not {:?}", self.keys.keys())));
        }
        let is_record = |row: &&Row| match RecordKey::parse(&row.key) {
            Some(RecordKey::Expiry(_)) => ExpiryRecord::from_bytes(&row.value).is_some(),
            other => other.is_some(),
        };
        let left = rows.iter().find(is_record);
        left.map_or(Ok(()), |row| Err((Self::IN_THE_END, format!("{row:?} is left"))))
    }
}
