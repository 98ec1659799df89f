//! Reads rows, old versions and staged chunks from SSTables.

use std::collections::BTreeMap;

use bytes::Bytes;
use palisade_base::Work;

use super::{retention::Retention, store::Store};
use crate::{
    disk::{Disk, TableReadId, Ticket},
    fault::StorageFault,
    history::{HistoryRead, Query},
    read::{Answer, Fetch, FetchedRows, Step, Wanted, span_of},
    sst::Damaged,
    staged::ChunkFetch,
};

/// The state of an operation after the call that began it.
#[derive(Debug)]
#[must_use]
pub enum Started<T> {
    /// It has ended without a disk read.
    Done(Result<T, Damaged>),
    /// [`Engine::complete_read`](crate::Engine::complete_read) returns this ticket once, with the
    /// result.
    Pending(Ticket),
}

/// What a finished disk read has brought about.
#[derive(Debug)]
pub enum Completion {
    /// An [`Engine::fetch`](crate::Engine::fetch) has ended.
    Rows(Ticket, Result<FetchedRows, Damaged>),
    /// An [`Engine::read_history`](crate::Engine::read_history) has ended.
    History(Ticket, Result<Answer, Damaged>),
    /// A flush needs a damaged row. The owner must [stop
    /// compaction](crate::RepairStep::StopCompacting).
    FlushDamaged(Damaged),
    /// Background work has found damage, and has ended.
    Damaged(Damaged),
}

/// The result of an operation that has ended.
pub(super) enum Fetched {
    ForOwner(Completion),
    ForFlush(Result<FetchedRows, Damaged>),
}

/// What a fetch is for.
#[derive(Clone, Copy, Debug)]
enum Requester {
    /// The owner of the engine. It has a ticket once the fetch has waited.
    Owner {
        ticket: Option<Ticket>,
        is_urgent: bool,
    },
    Flush,
}

/// The operations that wait for the disk.
#[derive(Debug, Default)]
pub(super) struct Fetcher {
    /// By the ticket of their present step, so that late parts of an earlier one are ignored.
    fetches: BTreeMap<Ticket, (Fetch, Requester)>,
    history_reads: BTreeMap<Ticket, Box<HistoryRead>>,
    /// Each with whether it is urgent.
    chunk_fetches: BTreeMap<Ticket, (ChunkFetch, bool)>,
}

impl Fetcher {
    pub(super) fn fetch(
        &mut self,
        store: &mut Store,
        wanted: Wanted,
        is_urgent: bool,
        disk: &mut Disk,
    ) -> Started<FetchedRows> {
        if let Wanted::Staged(id) = wanted {
            return self.fetch_chunk(store, id, is_urgent, disk);
        }
        let requester = Requester::Owner { ticket: None, is_urgent };
        self.continue_fetch(store, store.new_fetch(wanted), requester, disk)
    }

    pub(super) fn fetch_for_flush(
        &mut self,
        store: &mut Store,
        wanted: Wanted,
        disk: &mut Disk,
    ) -> Started<FetchedRows> {
        self.continue_fetch(store, store.new_fetch(wanted), Requester::Flush, disk)
    }

    fn continue_fetch(
        &mut self,
        store: &mut Store,
        mut fetch: Fetch,
        mut requester: Requester,
        disk: &mut Disk,
    ) -> Started<FetchedRows> {
        let parts = match fetch.advance() {
            Ok(Step::Read(parts)) => parts,
            Ok(Step::Done(fetched)) => {
                return Started::Done(Ok(FetchedRows::new(
                    fetched,
                    store.readable.current().clone(),
                )));
            }
            Err(damaged) => return Started::Done(Err(damaged)),
        };
        let step = store.new_ticket();
        let (ticket, is_urgent) = match &mut requester {
            Requester::Owner { ticket, is_urgent } => (*ticket.get_or_insert(step), *is_urgent),
            Requester::Flush => (step, false),
        };
        disk.read(step, parts, is_urgent);
        self.fetches.insert(step, (fetch, requester));
        Started::Pending(ticket)
    }

    /// Takes in a part of an SSTable. Returns the result of its operation, if that ends with it.
    pub(super) fn complete_read(
        &mut self,
        store: &mut Store,
        id: TableReadId,
        content: Option<Bytes>,
        disk: &mut Disk,
        work: &mut Work,
    ) -> Option<Fetched> {
        if self.chunk_fetches.contains_key(&id.ticket) {
            return self.chunk_was_read(store, id.ticket, content, disk).map(Fetched::ForOwner);
        }
        let Some((fetch, _)) = self.fetches.get_mut(&id.ticket) else {
            let answer = self.history_was_read(store, id, content, disk, work)?;
            return Some(Fetched::ForOwner(Completion::History(id.ticket, answer)));
        };
        let has_all = fetch.read(id.table, content);
        if has_all == Ok(false) {
            return None;
        }
        let (fetch, requester) = self.fetches.remove(&id.ticket).expect("it was found above");
        let is_current = fetch.reads(store.readable.current())
            || store.config.planted.is(StorageFault::UseReplacedTables);
        let started = match has_all {
            // Rows may have changed since, and have left the memory.
            _ if !is_current => {
                self.continue_fetch(store, store.new_fetch(fetch.into_wanted()), requester, disk)
            }
            Ok(_) => self.continue_fetch(store, fetch, requester, disk),
            Err(damaged) => Started::Done(Err(damaged)),
        };
        let Started::Done(rows) = started else { return None };
        Some(match requester {
            Requester::Owner { ticket, .. } => {
                Fetched::ForOwner(Completion::Rows(ticket.expect("it has waited"), rows))
            }
            Requester::Flush => Fetched::ForFlush(rows),
        })
    }

    fn fetch_chunk(
        &mut self,
        store: &mut Store,
        id: u64,
        is_urgent: bool,
        disk: &mut Disk,
    ) -> Started<FetchedRows> {
        let (ticket, fetch) = (store.new_ticket(), store.staged.begin_fetch(id));
        let fetched = self.continue_chunk_fetch(ticket, fetch, is_urgent, disk);
        fetched.map_or(Started::Pending(ticket), |rows| Started::Done(Ok(rows)))
    }

    fn continue_chunk_fetch(
        &mut self,
        ticket: Ticket,
        mut fetch: ChunkFetch,
        is_urgent: bool,
        disk: &mut Disk,
    ) -> Option<FetchedRows> {
        let Some(part) = fetch.next_part() else {
            return Some(FetchedRows::of_chunk(fetch.id(), fetch.into_chunk()));
        };
        disk.read(ticket, [part], is_urgent);
        self.chunk_fetches.insert(ticket, (fetch, is_urgent));
        None
    }

    fn chunk_was_read(
        &mut self,
        store: &Store,
        ticket: Ticket,
        content: Option<Bytes>,
        disk: &mut Disk,
    ) -> Option<Completion> {
        let (mut fetch, is_urgent) = self.chunk_fetches.remove(&ticket)?;
        if let Err(damaged) = fetch.read(content) {
            if store.staged.tables_of(fetch.id()).any(|it| it.slot.number() == damaged.slot) {
                return Some(Completion::Rows(ticket, Err(damaged)));
            }
            // The chunk was dropped, relocated or repaired meanwhile.
            fetch = store.staged.begin_fetch(fetch.id());
        }
        Some(Completion::Rows(
            ticket,
            Ok(self.continue_chunk_fetch(ticket, fetch, is_urgent, disk)?),
        ))
    }

    pub(super) fn read_history(
        &mut self,
        store: &mut Store,
        retention: &Retention,
        query: Query,
        disk: &mut Disk,
        work: &mut Work,
    ) -> Option<Started<Answer>> {
        let is_empty = matches!(&query, Query::Span(scan, _) if span_of(scan).is_empty());
        if is_empty || !retention.keeps_history(store) {
            return None;
        }
        let read = Box::new(retention.history.read(
            query,
            &store.bounds,
            store.memtable.mean_row_bytes() as usize,
            &store.config,
        )?);
        let ticket = store.new_ticket();
        let answer = self.continue_history_read(store, ticket, read, disk, work);
        Some(answer.map_or(Started::Pending(ticket), Started::Done))
    }

    /// Takes in a part of an SSTable. Returns the result of its read, if that ends with it.
    fn history_was_read(
        &mut self,
        store: &Store,
        id: TableReadId,
        content: Option<Bytes>,
        disk: &mut Disk,
        work: &mut Work,
    ) -> Option<Result<Answer, Damaged>> {
        let has_all = self.history_reads.get_mut(&id.ticket)?.read(id.table, content);
        if has_all == Ok(false) {
            return None;
        }
        let read = self.history_reads.remove(&id.ticket).expect("it was found above");
        match has_all {
            Ok(_) => self.continue_history_read(store, id.ticket, read, disk, work),
            Err(damaged) => Some(Err(damaged)),
        }
    }

    fn continue_history_read(
        &mut self,
        store: &Store,
        ticket: Ticket,
        mut read: Box<HistoryRead>,
        disk: &mut Disk,
        work: &mut Work,
    ) -> Option<Result<Answer, Damaged>> {
        match read.advance(work) {
            Ok(Step::Read(parts)) => {
                disk.read(ticket, parts, true);
                self.history_reads.insert(ticket, read);
                None
            }
            Ok(Step::Done(())) => Some(Ok(read.into_answer(&store.bounds, work))),
            Err(damaged) => Some(Err(damaged)),
        }
    }
}
