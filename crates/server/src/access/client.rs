//! One client of a shard, from its login until its last request is answered.

use std::{
    cell::{Cell, RefCell},
    collections::VecDeque,
    rc::Rc,
    sync::Arc,
};

use futures_lite::FutureExt;
use palisade_access::{Identity, Policy, SessionViewer};
use palisade_base::Signal;
use palisade_clock::Timestamp;
use palisade_map::{RangeMap, UserView, ViewCopies};
use palisade_wire::{
    FrameKind, Operation, Outcome, Protection, Rejection, Request, Response, SessionRequest,
};

use super::{
    audit::{Action, AuditLog, Event, Origin},
    login::{Ending, Login},
    pending::{PendingRequest, PendingRequests},
};
use crate::{
    net::outbound::Outbound,
    quota::{Charge, MIN_REQUEST_BYTES, Quota},
    sql_listener::SqlSessions,
};

/// The number of concurrent backups of a client whose renewals are recognized.
const REMEMBERED_BACKUPS: usize = 16;

/// A client. It outlives its connection while it has pending requests, so that their bytes count
/// and their outcomes are audited.
#[derive(Debug)]
pub(crate) struct Client {
    pub(crate) outbound: Rc<Outbound>,
    pub(crate) quota: Quota,
    origin: Origin,
    audit: Arc<AuditLog>,
    login: RefCell<Login>,
    view: Option<RefCell<UserView>>,
    pending: RefCell<PendingRequests>,
    /// The snapshots of the latest backups, newest first.
    backups: RefCell<VecDeque<Timestamp>>,
    state: Cell<State>,
    ended: Signal,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Connected,
    /// The login has ended, and the connection is about to close.
    Ending(Ending),
    Disconnected,
}

impl Client {
    pub(super) fn new(
        login: Login,
        origin: Origin,
        quota: Quota,
        outbound: Rc<Outbound>,
        audit: Arc<AuditLog>,
    ) -> Self {
        Self {
            outbound,
            quota,
            origin,
            audit,
            view: UserView::of(&login.rights).map(RefCell::new),
            login: RefCell::new(login),
            pending: RefCell::default(),
            backups: RefCell::default(),
            state: Cell::new(State::Connected),
            ended: Signal::default(),
        }
    }

    /// Writes an event about this client to the audit log.
    pub(crate) fn record(&self, event: Event) {
        self.audit.record(self.origin, Some(&self.login.borrow().actor), event);
    }

    /// Checks that a request is permitted. Audits a refusal, and returns its answer.
    pub(crate) fn check(&self, request: &Request) -> Result<(), Outcome> {
        let login = self.login.borrow();
        login.check(request).map_err(|denial| {
            self.record(Event::request_refused(&request.operation, &denial));
            let sentence = match &login.actor.user {
                Some(user) => format!("the user {user:?} may not {denial}"),
                None => format!("a login by {} may not {denial}", login.actor.method),
            };
            Outcome::Denied(sentence.into())
        })
    }

    pub(crate) fn identity(&self, policy: Option<&Policy>, now_us: u64) -> Option<Identity> {
        self.login.borrow().identity(policy, now_us)
    }

    /// Answers a permitted request with the rights of this client, and audits a signal.
    pub(crate) fn ask_about_sessions(
        &self,
        request: SessionRequest,
        sessions: &SqlSessions,
    ) -> Outcome {
        let login = self.login.borrow();
        let viewer = SessionViewer { user: login.actor.user.as_deref(), rights: &login.rights };
        let outcome = Outcome::SqlSessions(sessions(request, viewer));
        let action = Action::of(&Operation::SqlSessions(request));
        if let Some(event) = action.and_then(|action| action.end(&outcome)) {
            self.record(event);
        }
        outcome
    }

    /// Registers a permitted request for the shard, and replaces its id by a ticket.
    pub(crate) fn begin(&self, request: &mut Request, charge: Charge) {
        let Request { request_id, ref operation, .. } = *request;
        if let Some(view) = &self.view {
            view.borrow_mut().record(request);
        }
        request.request_id = self.pending.borrow_mut().insert(PendingRequest {
            request_id,
            action: Action::of(operation).filter(|_| !self.renews_backup(operation)),
            charge,
        });
    }

    /// Returns true if a request is for a known backup. Remembers a new one.
    fn renews_backup(&self, operation: &Operation) -> bool {
        let Operation::Protect(Protection::Backup { at_ts }) = operation else { return false };
        let mut backups = self.backups.borrow_mut();
        let is_known = backups.contains(at_ts);
        if !is_known {
            backups.push_front(*at_ts);
            backups.truncate(REMEMBERED_BACKUPS);
        }
        is_known
    }

    /// Ends the request of a ticket. If an answer is to be sent, returns the client's id for it,
    /// and the size of an answer that the request has paid for.
    pub(super) fn finish(&self, ticket: u64, outcome: &Outcome) -> Option<(u64, usize)> {
        let request = self.pending.borrow_mut().remove(ticket)?;
        if let Some(event) = request.action.and_then(|action| action.end(outcome)) {
            self.record(event);
        }
        let paid_bytes = request.charge.bytes().min(MIN_REQUEST_BYTES);
        (self.state.get() == State::Connected).then_some((request.request_id, paid_bytes))
    }

    /// Removes the keys of other users from an answer.
    pub(super) fn conceal(&self, response: &mut Response, map: &RangeMap, copies: &mut ViewCopies) {
        if let Some(view) = &self.view
            && let Some(concealed) = view.borrow().conceal(response, map, copies)
        {
            *response = concealed;
        }
    }

    /// Returns true if an answer does not fit the quota, and its request can be repeated.
    pub(super) fn exceeds_quota(&self, outcome: &Outcome, paid_bytes: usize) -> bool {
        !self.quota.has_room_for_answer(self.outbound.unsent_bytes())
            && read_bytes(outcome) > paid_bytes
    }

    /// Queues an answer. Closes the connection if the client does not read its answers.
    pub(super) fn push(&self, response: &Response) {
        let version = self.outbound.version();
        let encode = |out: &mut _| response.encode_for(version, out);
        let is_queued = self.outbound.push_message(FrameKind::Response, encode);
        if !is_queued {
            self.outbound.close();
        }
    }

    /// Sends an answer that does not come from the shard.
    pub(crate) fn answer(&self, response: &Response) {
        self.push(response);
        self.outbound.send();
    }

    /// Gives up the requests that were pending at the last call too. The client retries them.
    pub(super) fn expire_requests(&self) {
        let overdue = self.pending.borrow_mut().overdue();
        for ticket in overdue {
            let outcome = Outcome::Rejected(Rejection::Unknown);
            if let Some((request_id, _)) = self.finish(ticket, &outcome) {
                self.answer(&Response { request_id, outcome });
            }
        }
    }

    /// Audits the pending changes of a shard that stops.
    pub(super) fn abandon_requests(&self) {
        let (mut pending, unknown) = (self.pending.take(), Outcome::Rejected(Rejection::Unknown));
        let events = pending.drain().filter_map(|request| request.action?.end(&unknown));
        events.for_each(|event| self.record(event));
    }

    /// Ends the connection if its login no longer holds. Returns true if that took a lookup.
    pub(super) fn review(&self, policy: Option<&Policy>, now_us: u64) -> bool {
        if self.state.get() != State::Connected {
            return false;
        }
        let is_stale = self.login.borrow().is_stale(policy, now_us);
        let Err(ending) = self.login.borrow_mut().review(policy, now_us) else { return is_stale };
        self.record(Event::ConnectionEnded { reason: ending.name(), detail: ending.to_string() });
        self.state.set(State::Ending(ending));
        self.ended.raise();
        true
    }

    /// Runs `work`, but not for one more step once the login has ended.
    pub(crate) async fn until_ended<T>(&self, work: impl Future<Output = T>) -> Result<T, Ending> {
        let ended = async {
            loop {
                match self.state.get() {
                    State::Ending(ending) => return Err(ending),
                    State::Connected | State::Disconnected => self.ended.wait().await,
                }
            }
        };
        ended.or(async { Ok(work.await) }).await
    }

    /// Records that the connection has closed. Returns the ending of its login, if it had one.
    pub(crate) fn disconnect(&self) -> Option<Ending> {
        self.outbound.discard();
        match self.state.replace(State::Disconnected) {
            State::Ending(ending) => Some(ending),
            State::Connected | State::Disconnected => None,
        }
    }

    /// Returns true if it has neither a connection nor a pending request.
    pub(super) fn has_left(&self) -> bool {
        self.state.get() == State::Disconnected && self.pending.borrow().is_empty()
    }
}

/// Returns about how many bytes the answer to a read has. Returns 0 for other answers.
fn read_bytes(outcome: &Outcome) -> usize {
    /// The lengths and the timestamp of a row.
    const ROW_BYTES: usize = 16;
    match outcome {
        Outcome::Value { value: Some(bytes), .. }
        | Outcome::RangeMap(bytes)
        | Outcome::MapPart(bytes)
        | Outcome::Status(bytes) => bytes.len(),
        Outcome::Page { page, .. } => {
            let rows = page.rows.iter().map(|row| row.key.len() + row.value.len());
            let spans = page.deleted_spans.iter().map(|(span, _)| span);
            let bounds = spans.flat_map(|span| span.end.iter().chain([&span.begin]));
            let keys = page.deletes.iter().map(|(key, _)| key).chain(bounds);
            rows.chain(keys.map(|key| key.len())).map(|bytes| bytes + ROW_BYTES).sum()
        }
        Outcome::Packed(page) => page.rows.bytes(),
        Outcome::Many(answers) => {
            answers.iter().flatten().map(|it| ROW_BYTES + read_bytes(it)).sum()
        }
        _ => 0,
    }
}
