//! Takes the inputs of a turn, as far as its work allows.

use palisade_clock::Now;
use palisade_wire::{Operation, Outcome, Rejection, Response, Stage};

use super::Shard;
use crate::{
    load::Overhead,
    requests::inbox::{Inbox, Taken},
    room::thresholds::TURN_INPUT_BYTES,
    turn::Input,
    work::{INQUIRIES_EIGHTHS, MESSAGES_EIGHTHS, REQUESTS_EIGHTHS},
};

/// Part of [`TURN_INPUT_BYTES`] that messages may take, so that requests get a share.
const MESSAGE_BYTES: u64 = TURN_INPUT_BYTES / 4 * 3;

/// Committed commands at which no further messages are taken until some are applied.
const MAX_BACKLOG: usize = 4 * 1024;

/// Limit on the commits of one turn. Their entry leaves before the shard proposes further ones, so
/// followers, disk and clients work beside it. With fewer, the further syncs would cost as much.
const COMMITS: usize = 128;

/// A shard that leaves so many for later turns is not busy: the work of one turn would suffice.
const FEW_COMMITS: usize = 4 * COMMITS;

/// Limit on the inquiries of one turn.
const INQUIRIES: usize = 64;

/// An inquiry counts as work for at most this many replicas, so that requests keep their share of
/// the turn. With more replicas, a turn lists them only once.
const COUNTED_REPLICAS: usize = 512;

impl Shard {
    /// Processes the inputs of a turn. Those that a turn has no time for stay in the inbox.
    pub(crate) fn take_inputs(&mut self, inbox: &mut Inbox, now: Now) {
        inbox.begin_turn(now.monotonic_us);
        self.inputs.were_found = inbox.needs_turn();
        // Before the tick, which suspects peers without a recent heartbeat.
        while let Some((from, heartbeat)) = inbox.next_heartbeat() {
            self.work.input(0);
            self.meter.count_overhead(Overhead::Heartbeat);
            self.receive(from, heartbeat, now);
        }
        if inbox.take_tick() {
            self.tick(inbox.messages(), now);
        }
        if let Some(appends) = inbox.take_durable() {
            self.durable(appends, now);
        }
        while let Some(input) = inbox.next_urgent() {
            self.step(input, now);
        }
        let taken_bytes = self.take_messages(inbox, now);
        self.take_inquiries(inbox, now);
        let takes_requests = inbox.has_due_requests() && self.takes_requests(taken_bytes);
        let commits = if takes_requests { self.take_requests(inbox, taken_bytes, now) } else { 0 };
        self.inputs.are_left = !inbox.is_empty();
        self.inputs.is_busy =
            inbox.needs_turn() && (commits < COMMITS || inbox.requests() > FEW_COMMITS);
    }

    /// Returns about how many bytes the messages have added to the log.
    fn take_messages(&mut self, inbox: &mut Inbox, now: Now) -> u64 {
        let mut taken_bytes = 0;
        while taken_bytes < MESSAGE_BYTES
            && self.replicas.backlog() < MAX_BACKLOG
            && self.work.is_below_eighths(MESSAGES_EIGHTHS)
        {
            // Those between ranges come first: others wait for the locks that they release.
            if let Some((envelope, bytes)) = inbox.next_relayed() {
                taken_bytes += bytes;
                self.work.input(bytes);
                self.step(Input::Relayed(envelope), now);
            } else if let Some(((from, message), bytes)) = inbox.next_message() {
                taken_bytes += bytes;
                self.work.input(bytes);
                self.receive(from, message, now);
            } else {
                break;
            }
        }
        taken_bytes
    }

    fn take_inquiries(&mut self, inbox: &mut Inbox, now: Now) {
        let mut inquiries = 0;
        while (inquiries == 0 || self.work.is_below_eighths(INQUIRIES_EIGHTHS))
            && inquiries < INQUIRIES
            && let Some((connection, request)) = inbox.next_inquiry()
        {
            let lists_all = matches!(request.operation, Operation::Status | Operation::RangeMap);
            inquiries +=
                if lists_all && self.replicas.len() > COUNTED_REPLICAS { INQUIRIES } else { 1 };
            if !matches!(request.operation, Operation::MapPart(_)) {
                // A status lists all replicas, and a range map all ranges.
                self.work.keys(self.replicas.len().min(COUNTED_REPLICAS), 0);
            }
            self.step(Input::Request { connection, request }, now);
        }
    }

    /// While reads are owed, further requests wait in the inbox, where their age is limited.
    fn takes_requests(&self, taken_bytes: u64) -> bool {
        !self.replicas.owes_reads()
            && taken_bytes < TURN_INPUT_BYTES
            && self.work.is_below_eighths(REQUESTS_EIGHTHS)
    }

    /// Returns the number of commits among the requests that it has served.
    fn take_requests(&mut self, inbox: &mut Inbox, mut taken_bytes: u64, now: Now) -> usize {
        let mut commits = 0;
        inbox.take_requests(now.monotonic_us, |taken| {
            self.metrics.requests += 1;
            self.metrics
                .stage(Stage::Queue)
                .record(now.monotonic_us.saturating_sub(taken.since_us));
            if taken.is_late {
                self.work.input(0);
                self.reject_late(&taken);
            } else {
                taken_bytes += taken.bytes;
                commits += usize::from(matches!(taken.request.operation, Operation::Commit { .. }));
                self.work.input(taken.bytes);
                self.client_request(taken.connection, taken.since_us, taken.request, now);
            }
            commits < COMMITS && self.takes_requests(taken_bytes)
        });
        commits
    }

    /// Rejects a request that has waited for too long: the shard is overloaded.
    fn reject_late(&mut self, taken: &Taken<'_>) {
        let outcome = Outcome::Rejected(Rejection::Overloaded);
        let response = Response { request_id: taken.request.request_id, outcome };
        self.effects.replies.push((taken.connection, response));
    }
}
