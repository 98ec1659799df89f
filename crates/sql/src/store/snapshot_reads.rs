//! The reads of a try that has no locks. They take along the guards that no lease covers, so that
//! the check of those needs no round trip of its own.

use bytes::Bytes;
use futures_util::future::try_join_all;
use palisade_client::Snapshot;
use palisade_sql_values::error::Result;
use palisade_wire::{Outcome, ReadTarget};

use super::{
    cursor::{Cursor, Pair},
    errors::of_client,
    guards::WHOLE_CATALOG,
    transaction::{Access, Transaction},
};

/// Some rows, and the part of a span that has no others.
pub(super) type CoveredPage = (Vec<Pair>, [Bytes; 2]);

/// Returns the next rows of a span in a snapshot. There are none only at its end.
pub(super) async fn unlocked_page(
    snapshot: &Snapshot,
    cursor: &mut Cursor,
    max_rows: u32,
) -> Result<CoveredPage> {
    let span = cursor.to_span(max_rows);
    let end = span.end.expect("a cursor has an end");
    let scan = snapshot.scan(span.begin..end).page_rows(max_rows).across_ranges();
    let mut scan = if span.backward { scan.backward() } else { scan };
    let page = scan.next_page().await.map_err(of_client)?;
    let rows = Vec::from_iter(page.into_iter().flatten().map(|row| (row.key, row.value)));
    let passed = cursor.advance(rows.last().filter(|_| !scan.has_ended()).map(|(key, _)| key));
    Ok((rows, passed))
}

fn value_of(answer: Option<Outcome>) -> Option<Bytes> {
    if let Some(Outcome::Value { value, .. }) = answer { value } else { None }
}

impl Transaction {
    fn snapshot(&self) -> &Snapshot {
        let Access::Snapshot(snapshot) = &self.access else { unreachable!("it has no locks") };
        snapshot
    }

    /// Returns true if its next read would take guards along.
    pub(super) fn has_guards_to_send(&self) -> bool {
        self.store.shares_requests() && self.guards.unsent().next().is_some()
    }

    pub(super) async fn snapshot_values(&mut self, keys: &[Bytes]) -> Result<Vec<Option<Bytes>>> {
        let targets = keys.iter().cloned().map(ReadTarget::Key).collect();
        Ok(self.read_with_guards(targets).await?.into_iter().map(value_of).collect())
    }

    pub(super) async fn snapshot_page(
        &mut self,
        cursor: &mut Cursor,
        max_rows: u32,
    ) -> Result<CoveredPage> {
        if self.has_guards_to_send() && !cursor.has_ended() {
            let pages = Box::pin(self.snapshot_pages(std::slice::from_mut(cursor), max_rows));
            return Ok(pages.await?.remove(0));
        }
        self.note_round_trip(1);
        unlocked_page(self.snapshot(), cursor, max_rows).await
    }

    /// Returns the next rows of each span. None of those may have ended.
    pub(super) async fn snapshot_pages(
        &mut self,
        cursors: &mut [Cursor],
        max_rows: u32,
    ) -> Result<Vec<CoveredPage>> {
        let targets = cursors.iter().map(|it| it.to_span(max_rows).first_page()).collect();
        let answers = self.read_with_guards(targets).await?;
        let snapshot = self.snapshot();
        let finish = async |(cursor, answer): (&mut Cursor, _)| match answer {
            Some(Outcome::Page { page, .. }) if !page.rows.is_empty() || page.resume.is_none() => {
                let rows = Vec::from_iter(page.rows.into_iter().map(|row| (row.key, row.value)));
                let passed = cursor.advance(page.resume.and(rows.last()).map(|(key, _)| key));
                Ok((rows, passed))
            }
            _ => Box::pin(unlocked_page(snapshot, cursor, max_rows)).await,
        };
        try_join_all(cursors.iter_mut().zip(answers).map(finish)).await
    }

    /// Returns the answer for each target. A guard that does not match stays unchecked, so that
    /// [`Transaction::check_guards`] reports it.
    async fn read_with_guards(
        &mut self,
        mut targets: Vec<ReadTarget>,
    ) -> Result<Vec<Option<Outcome>>> {
        let (needed, mut leased, mut sent) = (targets.len(), Vec::new(), Vec::new());
        self.note_reads_of(self.snapshot(), needed);
        for id in self.guards.unsent().filter(|_| self.store.shares_requests()) {
            let lease = match id {
                WHOLE_CATALOG => None,
                _ => self.store.lease_of(&self.catalog, id).await,
            };
            if let Some(lease) = lease {
                leased.push((id, lease));
            } else {
                let (key, version) = self.guard(id);
                targets.push(ReadTarget::Key(key));
                sent.push((id, version));
            }
        }
        // The first read of a snapshot goes to one range, so the next one may get further answers.
        let is_first = self.snapshot().at_ts().is_none();
        let mut answers = self.snapshot().read_many(&targets, needed).await.map_err(of_client)?;
        let at_ts = self.snapshot().at_ts();
        for (id, lease) in leased {
            self.guards.note_sent(id, at_ts.is_some_and(|at_ts| lease.covers(at_ts)));
        }
        for ((id, version), answer) in sent.into_iter().zip(answers.drain(needed..)) {
            if answer.is_some() || !is_first {
                self.guards.note_sent(id, value_of(answer) == Some(version));
            }
        }
        Ok(answers)
    }
}
