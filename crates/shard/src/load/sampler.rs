//! Samples the keys of a replica's requests during one interval.

use palisade_control::RequestSample;
use palisade_wire::{Commit, Operation, ReadKind, ScanRequest};

/// Takes requests at random distances, because a fixed one could match a client's cycle.
#[derive(Debug)]
pub(super) struct Sampler {
    sample: RequestSample,
    mean_distance: u64,
    /// The requests to skip before the next one is taken.
    skips: u64,
}

impl Sampler {
    /// Creates a sampler for an interval with about so many requests.
    pub(super) fn new(requests: u64) -> Self {
        let mean_distance = (requests / RequestSample::REQUESTS as u64).max(1);
        Self { sample: RequestSample::default(), mean_distance, skips: 0 }
    }

    #[inline]
    pub(super) fn offer(&mut self, operation: &Operation, random: &mut fastrand::Rng) {
        self.skips = self.skips.checked_sub(1).unwrap_or_else(|| {
            self.take(operation);
            random.u64(..2 * self.mean_distance - 1)
        });
    }

    /// Offers a request that was drawn from so many `requests`.
    pub(super) fn offer_drawn(
        &mut self,
        operation: &Operation,
        requests: u64,
        random: &mut fastrand::Rng,
    ) {
        if random.u64(..self.mean_distance) < requests {
            self.take(operation);
        }
    }

    pub(super) fn into_sample(self) -> RequestSample {
        self.sample
    }

    #[cold]
    fn take(&mut self, operation: &Operation) {
        match operation {
            Operation::Get { key, kind, .. } => self.take_read(key, key, kind),
            Operation::Commit { request, .. } | Operation::CommitDistributed { request, .. } => {
                self.take_commit(&request.commit);
            }
            Operation::Prepare { part, .. } => self.take_commit(&part.commit),
            Operation::Scan { scan, kind } if scan.after_ts.is_none() => self.take_page(scan, kind),
            Operation::RunProgram { scan, kind } => self.take_page(&scan.scan, kind),
            // A split cuts the request at little cost, so it counts like a page at its middle.
            Operation::ReadMany { items, kind, .. } => {
                let Some(item) = items.get(items.len() / 2) else { return };
                let key = item.target.first_key();
                self.take_read(key, &[key, &[0][..]].concat(), kind);
            }
            _ => {}
        }
    }

    /// A page counts where it begins, since its span may reach far beyond its rows. It counts as
    /// two keys, so that its bound is never named as a hot key.
    fn take_page(&mut self, scan: &ScanRequest, kind: &ReadKind) {
        let bound = if scan.backward { scan.end.as_ref() } else { Some(&scan.begin) };
        let bound = bound.map_or(&[u8::MAX][..], |bound| bound);
        self.take_read(bound, &[bound, &[0]].concat(), kind);
    }

    fn take_read(&mut self, lowest: &[u8], highest: &[u8], kind: &ReadKind) {
        match kind {
            ReadKind::Locking(_) => self.sample.push_locked_read(lowest, highest),
            _ => self.sample.push(lowest, highest),
        }
    }

    fn take_commit(&mut self, commit: &Commit) {
        if let Some((lowest, highest)) = commit.keys().min().zip(commit.keys().max()) {
            self.sample.push_commit(lowest, highest);
        }
    }
}
