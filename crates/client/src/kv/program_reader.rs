//! Runs a program over a span of a snapshot, in several ranges at once. For SQL; no part of the
//! public API.
//!
//! The span is cut into *stretches* at the known bounds of ranges. Each of the first stretches has
//! one request in flight, and keeps its pages until all earlier stretches are delivered.
//!
//! Invariants:
//! - Pages and errors are delivered in the order of the scan, in whichever order they arrive.
//! - The cuts serve only the speed. A stretch follows the `resume` of its pages, so it reads each
//!   key once, also across splits and merges.
//! - Only the first stretch sends a request while the waiting pages exceed their limits.
//! - Requests are sent only within [`ProgramReader::next`].

use std::{
    collections::VecDeque,
    future::poll_fn,
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use palisade_clock::Timestamp;
use palisade_router::{Call, ProgramSpan, ScanSpan};
use palisade_wire::{
    Outcome, ReadKind,
    program::{PackedPage, Program, Run},
};

use crate::{ClientError, Rejection, Snapshot, error::unexpected, transport::StartedCall};

/// The requests in flight, at most.
const MAX_REQUESTS: usize = 8;

/// The stretches that are cut off at a time, at most.
const MAX_STRETCHES: u32 = 256;

/// The memory of the waiting pages at which later stretches pause.
const MAX_WAITING_BYTES: usize = 2 << 20;

/// The memory of a page beside its rows, about. It also limits the number of pages with totals.
const PAGE_OVERHEAD_BYTES: usize = 2 << 10;

/// Reads the pages of a program. Dropping it discards the answers in flight.
#[derive(Debug)]
pub struct ProgramReader {
    source: Source,
    /// In the order of the scan.
    stretches: VecDeque<Stretch>,
    /// The part of the span behind the last stretch.
    uncut: Option<ScanSpan>,
    /// The memory of the pages in all stretches.
    waiting_bytes: usize,
}

/// What all requests of a reader share.
#[derive(Debug)]
struct Source {
    /// It keeps the versions readable.
    snapshot: Snapshot,
    at_ts: Timestamp,
    program: Program,
}

#[derive(Debug)]
struct Stretch {
    /// The part that no page has covered. `None` at its end, and after an error.
    rest: Option<ScanSpan>,
    /// The request of the first page of `rest`.
    call: Option<StartedCall>,
    pages: VecDeque<Result<PackedPage, ClientError>>,
}

/// What the caller does after the reader has sent its requests.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Caller {
    /// It polls until the next page has arrived.
    Waits,
    Leaves,
}

impl Snapshot {
    /// Returns a reader of a span, or `None` if no read has set the timestamp yet. The bounds must
    /// have valid sizes, and system keys are not hidden. For SQL; no part of the public API.
    #[doc(hidden)]
    pub fn program_reader(&self, span: ScanSpan, program: Program) -> Option<ProgramReader> {
        Some(ProgramReader {
            source: Source { snapshot: self.clone(), at_ts: self.at_ts()?, program },
            stretches: VecDeque::new(),
            uncut: (!span.is_empty()).then_some(span),
            waiting_bytes: 0,
        })
    }
}

fn memory_of(page: &Result<PackedPage, ClientError>) -> usize {
    PAGE_OVERHEAD_BYTES + page.as_ref().map_or(0, |page| page.rows.bytes())
}

impl ProgramReader {
    /// Returns the timestamp of its snapshot.
    pub fn at_ts(&self) -> Timestamp {
        self.source.at_ts
    }

    /// Returns the next page, or `None` at the end. Its `resume` is the bound up to which it covers
    /// the span, also if it is the last one.
    ///
    /// # Errors
    ///
    /// As for [`Snapshot::get`]. The reader has ended then.
    pub async fn next(&mut self) -> Result<Option<PackedPage>, ClientError> {
        if self.stretches.is_empty() {
            let Some(span) = self.uncut.clone() else { return Ok(None) };
            self.cut(span).await.inspect_err(|_| self.end())?;
        }
        poll_fn(|cx| self.poll_page(cx)).await.map(Some).inspect_err(|_| self.end())
    }

    fn end(&mut self) {
        self.stretches.clear();
        self.uncut = None;
    }

    /// Cuts the next stretches off the rest of the span.
    async fn cut(&mut self, mut span: ScanSpan) -> Result<(), ClientError> {
        let call = Call::RangeBounds(ScanSpan { max_rows: MAX_STRETCHES, ..span.clone() });
        let bounds = match self.source.snapshot.client().call(call).await? {
            Outcome::Page { page, .. } => page.rows,
            other => return Err(unexpected(&other)),
        };
        let has_more = bounds.len() == MAX_STRETCHES as usize;
        for bound in bounds {
            let (first, rest) = span.split(bound.key);
            self.stretches.push_back(Stretch::over(first));
            span = rest;
        }
        self.uncut = Some(span);
        if !has_more {
            self.stretches.extend(self.uncut.take().map(Stretch::over));
        }
        Ok(())
    }

    fn poll_page(&mut self, cx: &mut Context<'_>) -> Poll<Result<PackedPage, ClientError>> {
        self.advance(Caller::Waits, cx);
        let first = self.stretches.front_mut().expect("a stretch stays until it is delivered");
        let Some(page) = first.pages.pop_front() else { return Poll::Pending };
        self.waiting_bytes -= memory_of(&page);
        self.stretches.pop_front_if(|first| first.rest.is_none() && first.pages.is_empty());
        // The caller works on this page while the shards read the next ones.
        self.advance(Caller::Leaves, cx);
        Poll::Ready(page)
    }

    /// Takes in the answers that have arrived, and sends the requests that the limits allow.
    fn advance(&mut self, caller: Caller, cx: &mut Context<'_>) {
        let stretches = self.stretches.iter_mut().enumerate();
        let unfinished = stretches.filter(|(_, stretch)| stretch.rest.is_some());
        for (position, stretch) in unfinished.take(MAX_REQUESTS) {
            loop {
                let is_needed = position == 0 && stretch.pages.is_empty();
                // The caller runs an embedded database, so more pages would only take memory.
                let may_read_ahead =
                    self.waiting_bytes < MAX_WAITING_BYTES && !self.source.snapshot.is_in_process();
                if stretch.call.is_none() && (is_needed || may_read_ahead) {
                    stretch.call = stretch.rest.clone().map(|span| self.source.start(span));
                }
                // A delayed call would hold up all others while the caller does not poll it.
                let is_awaited = is_needed && caller == Caller::Waits;
                stretch.call.take_if(|call| !is_awaited && call.is_delayed());
                let Some(call) = &mut stretch.call else { break };
                let Poll::Ready(answer) = Pin::new(call).poll(cx) else { break };
                let page = self.source.page_of(answer);
                self.waiting_bytes += memory_of(&page);
                stretch.add(page);
            }
        }
    }
}

impl Stretch {
    fn over(span: ScanSpan) -> Self {
        Self { rest: Some(span), call: None, pages: VecDeque::new() }
    }

    /// Takes in the result of its request.
    fn add(&mut self, mut result: Result<PackedPage, ClientError>) {
        self.call = None;
        let span = self.rest.take().expect("it has sent a request for that");
        if let Ok(page) = &mut result {
            let rest = page.resume.clone().map(|resume| span.clone().split(resume).1);
            self.rest = rest.filter(|rest| !rest.is_empty());
            if self.rest.is_none() {
                page.resume = if span.backward { Some(span.begin) } else { span.end };
            }
        }
        self.pages.push_back(result);
    }
}

impl Source {
    fn start(&self, span: ScanSpan) -> StartedCall {
        let span = Box::new(ProgramSpan { span, program: self.program.clone() });
        let mode = self.snapshot.mode_of(ReadKind::AsOf(self.at_ts));
        self.snapshot.client().start_call(Call::RunProgram { span, mode }, Duration::ZERO)
    }

    /// Runs the program here if the shard has not.
    fn page_of(&self, answer: Result<Outcome, ClientError>) -> Result<PackedPage, ClientError> {
        match answer {
            Ok(Outcome::Packed(page)) if page.totals.len() == self.program.totals().len() => {
                Ok(*page)
            }
            Ok(Outcome::Page { page, .. }) => {
                let mut run = Run::new(&self.program);
                page.rows.iter().for_each(|row| run.add(&row.key, &row.value));
                Ok(run.into_page(self.at_ts, page.resume))
            }
            Ok(other) => Err(unexpected(&other)),
            Err(ClientError::Rejected(Rejection::Collected)) => {
                Err(ClientError::SnapshotTooOld { at_ts: self.at_ts })
            }
            Err(error) => Err(error),
        }
    }
}
