//! Keeps commits and reads of a range without another replica away from rows that are lost.
//!
//! The rows that a commit reads are loaded before it is ordered. If one is damaged, the commit is
//! refused and the log has no entry that can't be applied. For entries that are in the log already,
//! see [`doubts`](crate::doubts).

use palisade_storage::{Ticket, Wanted, span_of};
use palisade_wire::{CommitRequest, LockClaim, Outcome, Rejection, Span};

use super::{
    Replica,
    loads::{CheckedCommit, Waiter},
    pending_reads::{Level, Read},
};
use crate::turn::{RequestOrigin, Served, Turn};

impl Replica {
    /// Orders a commit once the rows that it reads are known to be readable.
    pub(crate) fn commit(
        &mut self,
        origin: RequestOrigin,
        request: CommitRequest,
        claim: Option<LockClaim>,
        turn: &mut Turn<'_>,
    ) -> Result<Served, Rejection> {
        let (state, commit) = (&self.applied.state, &request.commit);
        let is_checked = commit.depends_on_state()
            && (!self.engine().is_in_memory() || !self.applied.doubts.is_empty())
            && !self.has_others()
            && self.descriptor.holds_all_of(commit)
            && state.outcome_of(request.txn).is_none();
        if !is_checked {
            return self.commit_readable(origin, request, claim, turn);
        } else if self.applied.doubts.decide(commit) {
            return Err(Rejection::Damaged);
        }
        let missing = commit.keys_read().filter(|key| self.engine().newest(key).is_none());
        let missing: Vec<_> = missing.map(|key| Wanted::key(key)).collect();
        if missing.is_empty() {
            return self.commit_readable(origin, request, claim, turn);
        }
        self.check_room()?;
        let (ticket, rows_left) = (self.applied.engine.new_ticket(), missing.len());
        self.loads.commits.insert(ticket, CheckedCommit { origin, request, claim, rows_left });
        missing.into_iter().for_each(|wanted| self.load(wanted, Waiter::Commit(ticket), turn));
        Ok(Served::Pending)
    }

    /// Counts a row that was read for a commit, and orders the commit after the last one.
    pub(super) fn row_was_checked(&mut self, ticket: Ticket, turn: &mut Turn<'_>) {
        let Some(commit) = self.loads.commits.count_row(ticket) else { return };
        let CheckedCommit { origin, request, claim, .. } = commit;
        match self.commit_readable(origin, request, claim, turn) {
            Ok(Served::Pending) => {}
            Ok(Served::Done(outcome)) => turn.reply(origin, outcome),
            Err(rejection) => turn.reject(origin, rejection),
        }
    }

    /// Returns true if the answer to a read may lack a write that is in doubt.
    pub(super) fn reads_doubtful_key(
        &self,
        (read, level): (&Read, &Level),
        answer: Option<&Outcome>,
    ) -> bool {
        let doubts = &self.applied.doubts;
        if doubts.were_none() {
            return false;
        }
        let at_ts = match level {
            Level::AsOf(at_ts) | Level::LatestAt(at_ts) => Some(*at_ts),
            Level::Latest | Level::Locked(_) => None,
        };
        let scan = match read {
            Read::Key(key) => return doubts.affect(&Span::key(key), at_ts),
            Read::Span(scan) => scan,
        };
        let mut span = span_of(scan);
        match answer {
            Some(Outcome::Page { page, .. }) if scan.after_ts.is_none() => match &page.resume {
                Some(resume) if scan.backward => span.begin = resume.clone(),
                Some(resume) => span.end = Some(resume.clone()),
                None => {}
            },
            // Rows must be loaded first.
            None => return false,
            Some(_) => {}
        }
        doubts.affect(&span, scan.after_ts.or(at_ts))
    }
}
