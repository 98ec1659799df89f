//! Checks the keys that expire, and makes the commits that renew or end a lease.

use bytes::Bytes;
use palisade_wire::{
    Commit, Condition, LEASE_ENDED, LEASE_LIVE, LeaseId, MAX_EXPIRING_KEY_BYTES, RecordKey,
    check_key,
};

use crate::{ClientError, frozen::commit_expiries::expect_live};

/// Checks that a key may have an expiry.
pub(crate) fn check_expiring_key(key: &[u8]) -> Result<(), ClientError> {
    check_key(key).map_err(ClientError::rejected)?;
    let reason = match key.len() {
        _ if RecordKey::may_expire(key) => return Ok(()),
        ..=MAX_EXPIRING_KEY_BYTES => "the key is one of the database's own".to_owned(),
        bytes => format!(
            "the key has {bytes} bytes, and one that expires may have {MAX_EXPIRING_KEY_BYTES}"
        ),
    };
    Err(ClientError::InvalidExpiry(reason))
}

/// Returns the commit that restarts the time of a live lease: by the record of its renewal if the
/// database `has_records` of those, and otherwise by its own.
pub(crate) fn renewal(lease: LeaseId, has_records: bool) -> Commit {
    let record = if has_records { RecordKey::Renewal(lease) } else { RecordKey::Lease(lease) };
    put_while_live(lease, record, LEASE_LIVE)
}

/// Returns the commit that ends a live lease.
pub(crate) fn revocation(lease: LeaseId) -> Commit {
    put_while_live(lease, RecordKey::Lease(lease), LEASE_ENDED)
}

fn put_while_live(lease: LeaseId, record: RecordKey<'_>, value: &'static [u8]) -> Commit {
    let Condition { key, expected } = expect_live(lease);
    let mut commit =
        Commit::new().expect(key, expected).put(record.to_bytes(), Bytes::from_static(value));
    // Otherwise a full database would end living leases, and keep the keys of revoked ones.
    commit.makes_room = true;
    commit
}

/// The last conditions of a commit, as far as they are about leases: each with its position.
pub(crate) struct LeaseConditions(Vec<(usize, LeaseId)>);

impl LeaseConditions {
    pub(crate) fn of(commit: &Commit) -> Self {
        let lease_of = |(at, condition): (usize, &Condition)| match RecordKey::parse(&condition.key)
        {
            Some(RecordKey::Lease(lease)) if *condition == expect_live(lease) => Some((at, lease)),
            _ => None,
        };
        Self(commit.conditions.iter().enumerate().rev().map_while(lease_of).collect())
    }

    /// Replaces the failure of one of these conditions by [`ClientError::LeaseEnded`].
    pub(crate) fn explain(&self, error: ClientError) -> ClientError {
        let ClientError::ConditionFailed { condition } = error else { return error };
        let failed = self.0.iter().find(|(at, _)| *at == condition);
        failed.map_or(error, |&(_, lease)| ClientError::LeaseEnded { lease })
    }
}
