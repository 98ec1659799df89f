//! The policy that a shard trusts is a committed one, never goes back, and is not long outdated.
//!
//! The model applies the entries of range 0 when the first replica commits them. A recovery may
//! lose entries, so from then on only the order of the numbers is checked.

use std::collections::BTreeMap;

use palisade_access::{Policy, PolicyError};
use palisade_control::ControlCommand;
use palisade_replication::EntryKind;
use palisade_shard::{POLICY_TRUST_US, ReplicaView};
use palisade_wire::PeerAddress;

/// The limit in true time, with a margin for the drift of clocks.
const MAX_OUTDATED_US: u64 = POLICY_TRUST_US + POLICY_TRUST_US / 100;

#[derive(Debug, Default)]
pub(crate) struct Policies {
    latest: Policy,
    /// The index of the last entry in the model.
    index: u64,
    /// Each earlier policy by its number, and when it was replaced.
    replaced: BTreeMap<u64, (Policy, u64)>,
    /// The numbers that the updates with each id have produced.
    produced: BTreeMap<u64, Vec<u64>>,
    /// The last number that each shard has trusted, in any of its sessions.
    trusted: BTreeMap<PeerAddress, u64>,
}

impl Policies {
    pub(crate) const COMMITTED: &str = "a shard's policy is a committed one";
    pub(crate) const ORDERED: &str = "a shard's policy never goes back";
    pub(crate) const RECENT: &str = "an outdated policy is not trusted";
    pub(crate) const ARRIVES: &str = "the policy reaches every shard";
    pub(crate) const ONCE: &str = "an update of the policy takes effect as reported";

    /// Applies the entries that a replica of range 0 is the first to commit.
    pub(super) fn follow(&mut self, control: &ReplicaView<'_>, now_us: u64) {
        while self.index < control.commit_index() {
            self.index += 1;
            let entry = control.entry(self.index).expect("it was committed in this turn");
            if entry.kind == EntryKind::Command
                && let Ok(ControlCommand::UpdatePolicy { update, proposed_us }) =
                    ControlCommand::from_bytes(&entry.payload)
            {
                let (before, id) = (self.latest.clone(), update.id);
                if self.latest.apply(update, proposed_us).is_ok() && self.latest != before {
                    self.produced.entry(id).or_default().push(self.latest.number());
                    self.replaced.insert(before.number(), (before, now_us));
                }
            }
        }
    }

    pub(super) fn check_committed(&self, at: PeerAddress, policy: &Policy) -> Result<(), String> {
        let number = policy.number();
        let committed = self.replaced.get(&number).map_or(&self.latest, |(known, _)| known);
        if self.trusted.get(&at) == Some(&number) || policy == committed {
            return Ok(());
        }
        Err(format!("{at} trusts {policy:?} instead of {committed:?}"))
    }

    pub(super) fn check_order(&mut self, at: PeerAddress, number: u64) -> Result<(), String> {
        match self.trusted.insert(at, number) {
            Some(before) if before > number => Err(format!("{at} trusts {number} after {before}")),
            _ => Ok(()),
        }
    }

    pub(super) fn check_recent(
        &self,
        at: PeerAddress,
        number: u64,
        now_us: u64,
    ) -> Result<(), String> {
        match self.replaced.get(&number).map(|(_, replaced_us)| now_us - replaced_us) {
            Some(us) if us > MAX_OUTDATED_US => {
                Err(format!("{at} trusts {number}, {us} us after its end"))
            }
            _ => Ok(()),
        }
    }

    /// Checks the result of the call with an id, at any time after its end.
    pub(crate) fn check_result(
        &self,
        id: u64,
        result: &Result<u64, PolicyError>,
    ) -> Result<(), String> {
        let produced = self.produced.get(&id).map_or(&[][..], Vec::as_slice);
        if produced.iter().eq(result) {
            return Ok(());
        }
        Err(format!("call {id} has returned {result:?}, and produced the policies {produced:?}"))
    }

    /// Forgets what the shards have trusted. A recovery loses a policy that only their memory held,
    /// if they restart.
    pub(super) fn forget_trusted(&mut self) {
        self.trusted.clear();
    }
}
