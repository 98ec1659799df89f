//! Draws the commits of an application that writes few keys again and again.

use std::collections::BTreeSet;

use bytes::Bytes;
use palisade_router::{Call, StoredRows, add_deadlines};
use palisade_wire::{
    ATTACHED, Commit, CommitProtocol, Expected, ExpiryRecord, LEASE_LIVE, LeaseId, RecordKey,
};

use crate::invariants::EXPIRING_PREFIX;

/// The client of the application. Each node's reaper has one of the following.
pub(super) const APPLICATION: usize = 0;

/// Time limit of the calls of the writers and of the watch.
pub(super) const TIMEOUT_US: u64 = 3_000_000;

pub(super) fn draw_key(random: &mut fastrand::Rng) -> Bytes {
    // The first keys are hot, so that their expiries replace each other.
    let number = if random.bool() { random.u8(0..3) } else { random.u8(3..100) };
    [EXPIRING_PREFIX, number.to_string().as_bytes()].concat().into()
}

pub(super) fn commit_call(commit: Commit) -> Call {
    Call::Commit { commit, locks: None, protocol: CommitProtocol::default() }
}

/// Returns a commit with the condition that a lease is live.
pub(super) fn while_live(lease: LeaseId) -> Commit {
    let live = Expected::Value(Bytes::from_static(LEASE_LIVE));
    Commit::new().expect(RecordKey::Lease(lease).to_bytes(), live)
}

#[derive(Debug, Default)]
pub(super) struct Writer {
    next_us: u64,
    /// Keys that are written again just after their deadline, while the reaper acts on them.
    rewrites: BTreeSet<(u64, Bytes)>,
}

impl Writer {
    /// Returns a commit if one is due: a plain write, a write with an expiry, or an expiry alone.
    /// Most are those of a released program, which knows no deadlines.
    pub(super) fn next_commit(
        &mut self,
        now_us: u64,
        random: &mut fastrand::Rng,
        lease: Option<LeaseId>,
        has_deadlines: bool,
    ) -> Option<Commit> {
        if self.rewrites.first().is_some_and(|(due_us, _)| *due_us <= now_us) {
            return self.rewrites.pop_first().map(|(_, key)| Commit::new().put(key, "plain"));
        }
        if now_us < self.next_us {
            return None;
        }
        self.next_us = now_us + random.u64(0..60_000);
        let key = draw_key(random);
        let expiring = |commit: Commit, record: ExpiryRecord| {
            commit.put(RecordKey::Expiry(&key).to_bytes(), record.to_bytes())
        };
        let commit = match (random.u8(0..9), lease) {
            (8, _) => return Some(Commit::new().delete(RecordKey::Expiry(&key).to_bytes())),
            (0..2, _) => return Some(Commit::new().put(key, "plain")),
            (2..4, Some(lease)) => expiring(while_live(lease), ExpiryRecord::Lease(lease))
                .put(RecordKey::Attachment(lease, &key).to_bytes(), ATTACHED),
            _ => {
                let most_us = if random.bool() { 20_000 } else { 3_000_000 };
                let ttl_us = random.u64(0..most_us);
                if random.bool() {
                    self.rewrites.insert((now_us + ttl_us + random.u64(0..20_000), key.clone()));
                }
                expiring(Commit::new(), ExpiryRecord::After { ttl_us })
            }
        };
        if random.u8(0..4) == 0 {
            return Some(commit);
        }
        let mut commit = commit.put(key, "expiring");
        if has_deadlines && random.bool() {
            add_deadlines(&mut commit, StoredRows::ChangedByCommit);
        }
        Some(commit)
    }
}
