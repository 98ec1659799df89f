//! The holders of leases. They renew at the pace of a `Lease` of the client.

use std::{mem, time::Duration};

use palisade_router::CallId;
use palisade_wire::{Commit, LEASE_ENDED, LEASE_LIVE, LeaseId, Outcome, RecordKey};

use super::{
    stage::Stage,
    writer::{APPLICATION, commit_call, while_live},
};
use crate::{
    FaultKind,
    invariants::{Expiries, Holding},
};

/// Leases that are held at once. The first is held for the whole run.
const HOLDERS: usize = 3;

const REVOCATION_TIMEOUT_US: u64 = 10_000_000;
const RETRY_US: u64 = 100_000;

#[derive(Debug)]
pub(super) struct Holders {
    random: fastrand::Rng,
    held: Vec<Holder>,
}

#[derive(Debug)]
struct Holder {
    lease: LeaseId,
    is_granted: bool,
    /// The pending grant or renewals, and when each was sent.
    calls: Vec<(CallId, u64)>,
    due_us: u64,
    /// When the holder abandons the lease, or revokes it.
    until_us: u64,
}

impl Holders {
    pub(super) fn new(random: fastrand::Rng) -> Self {
        Self { random, held: Vec::new() }
    }

    pub(super) fn draw_lease(&self, random: &mut fastrand::Rng) -> Option<LeaseId> {
        random.choice(&self.held).map(|holder| holder.lease)
    }

    pub(super) fn act(&mut self, stage: &mut Stage<'_>, may_grant: bool, model: &mut Expiries) {
        let now_us = stage.now_us;
        if may_grant && self.held.len() < HOLDERS {
            // A client needs up to a second to leave a paused node.
            let least_s = if stage.parameters.faults.contains(&FaultKind::Pause) { 2 } else { 1 };
            let ttl = Duration::from_secs(self.random.u64(1..=2).max(least_s));
            let lease = LeaseId::new([(); 12].map(|()| self.random.u8(..)), ttl);
            let lease = lease.expect("the time to live is valid");
            let held_us =
                if self.held.is_empty() { u64::MAX } else { self.random.u64(0..4_000_000) };
            let until_us = now_us.saturating_add(held_us);
            self.held.push(Holder {
                lease,
                is_granted: false,
                calls: Vec::new(),
                due_us: 0,
                until_us,
            });
        }
        self.held.retain_mut(|holder| holder.renew(stage, model));
        for Holder { lease, .. } in self.held.extract_if(.., |holder| holder.until_us <= now_us) {
            let holding = if self.random.bool() { Holding::Revokes } else { Holding::HasAbandoned };
            model.holders.insert(lease, holding);
            if holding == Holding::Revokes {
                let commit = while_live(lease).put(RecordKey::Lease(lease).to_bytes(), LEASE_ENDED);
                stage.start(APPLICATION, commit_call(commit), REVOCATION_TIMEOUT_US);
            }
        }
    }

    pub(super) fn abandon_all(&mut self, model: &mut Expiries) {
        model.holders.extend(self.held.drain(..).map(|it| (it.lease, Holding::HasAbandoned)));
    }
}

impl Holder {
    /// Grants or renews the lease if that is due. Returns false if the grant has failed.
    fn renew(&mut self, stage: &mut Stage<'_>, model: &mut Expiries) -> bool {
        for (id, sent_us) in mem::take(&mut self.calls) {
            match stage.clients.take_direct(id) {
                None => self.calls.push((id, sent_us)),
                Some(Ok(Outcome::Committed { .. })) => {
                    self.is_granted = true;
                    model.holders.insert(self.lease, Holding::Renews);
                }
                Some(_) if !self.is_granted => return false,
                Some(_) => self.due_us = self.due_us.min(sent_us + RETRY_US),
            }
        }
        if self.due_us <= stage.now_us && (self.is_granted || self.calls.is_empty()) {
            let ttl_us = u64::try_from(self.lease.ttl().as_micros()).expect("it is short");
            let commit = if self.is_granted { while_live(self.lease) } else { Commit::new() };
            // Programs of release 3 write the lease itself.
            let is_released = !self.is_granted || self.lease.to_bytes()[0].is_multiple_of(4);
            let record = if is_released { RecordKey::Lease } else { RecordKey::Renewal };
            let call = commit_call(commit.put(record(self.lease).to_bytes(), LEASE_LIVE));
            let id = stage.start(APPLICATION, call, ttl_us);
            self.calls.extend(id.map(|id| (id, stage.now_us)));
            self.due_us = stage.now_us + ttl_us / 3;
        }
        true
    }
}
