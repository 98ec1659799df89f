//! Describes the requests that the audit log records with their outcome.

use palisade_access::{PolicyError, PolicyReply, PolicyRequest, request_kind};
use palisade_map::Change;
use palisade_wire::{
    ChangeFeedReply, ChangeFeedRequest, ChangeFeedStep, CompactionState, Mode, Operation, Outcome,
    Protection, RangeId, Rejection, SessionReply, SessionRequest,
};

use super::event::Event;

const MALFORMED: &str = "a malformed change";

/// An administrative change or a backup that awaits its outcome.
#[derive(Debug)]
pub(crate) struct Action {
    request: &'static str,
    detail: String,
    kind: Kind,
}

#[derive(Debug, PartialEq, Eq)]
enum Kind {
    Change,
    /// Asks whether a compaction has ended.
    Poll,
    Backup,
}

impl Action {
    /// Returns the action of a permitted request, or `None` if it is not recorded. No wildcard, so
    /// a new kind of request does not build until it is classified.
    #[inline]
    pub(crate) fn of(operation: &Operation) -> Option<Box<Self>> {
        let kind = match operation {
            Operation::Protect(Protection::Backup { .. }) => Kind::Backup,
            Operation::Compact { ticket: 1.. } => Kind::Poll,
            Operation::ChangeFeed { .. }
            | Operation::Control(_)
            | Operation::Transfer { .. }
            | Operation::MarkRestore { .. }
            | Operation::Finalize
            | Operation::Policy(_)
            | Operation::Recover(_)
            | Operation::SqlSessions(_)
            | Operation::Compact { ticket: 0 } => Kind::Change,
            Operation::Commit { .. }
            | Operation::CommitDistributed { .. }
            | Operation::Prepare { .. }
            | Operation::Stage { .. }
            | Operation::Discard { .. }
            | Operation::Get { .. }
            | Operation::Scan { .. }
            | Operation::ReadMany { .. }
            | Operation::RunProgram { .. }
            | Operation::Rollback { .. }
            | Operation::KeepLocks { .. }
            | Operation::ChangeLocks { .. }
            | Operation::LockWaits
            | Operation::KeepVersions { .. }
            | Operation::Protect(Protection::Snapshots { .. })
            | Operation::FindOutcome { .. }
            | Operation::RangeMap
            | Operation::MapPart(_)
            | Operation::Status
            | Operation::Versions
            | Operation::Identity => return None,
        };
        let detail = describe(operation)?;
        Some(Box::new(Self { request: request_kind(operation), detail, kind }))
    }

    /// Returns the event, or `None` for an outcome after which the client only asks again.
    pub(crate) fn end(self, outcome: &Outcome) -> Option<Event> {
        let Self { request, mut detail, kind } = self;
        let outcome = match outcome {
            Outcome::Rejected(Rejection::NotServing { .. } | Rejection::NotHere) => return None,
            Outcome::Rejected(rejection) => rejection.name(),
            Outcome::Compaction(progress) => match progress.state {
                CompactionState::Running if kind == Kind::Poll => return None,
                CompactionState::Running => "running",
                CompactionState::Complete => "done",
                CompactionState::Incomplete => "incomplete",
            },
            Outcome::ChangeFeed(reply) if matches!(**reply, ChangeFeedReply::Refused(_)) => {
                "failed"
            }
            Outcome::Policy(reply) => match PolicyReply::from_bytes(reply) {
                PolicyReply::Failed(PolicyError::Conflict { .. }) => return None,
                PolicyReply::Failed(PolicyError::OutcomeUnknown) => Rejection::Unknown.name(),
                PolicyReply::Failed(error) => {
                    detail = format!("{detail} ({error})");
                    "failed"
                }
                _ => "done",
            },
            Outcome::SqlSessions(SessionReply::Denied | SessionReply::NotFound) => "failed",
            _ => "done",
        };
        Some(match kind {
            Kind::Change | Kind::Poll => Event::Change { request, detail, outcome },
            Kind::Backup => Event::Backup { detail, outcome },
        })
    }
}

/// Returns the details of an action, or `None` if the request only reads.
#[cold]
fn describe(operation: &Operation) -> Option<String> {
    Some(match operation {
        Operation::Control(change) => match Change::from_bytes(change) {
            // Every map refuses it. Clients send it as a barrier before they read the map.
            Ok(Change::SetMode { range: RangeId::CONTROL, mode: Mode::Chain, .. }) => return None,
            Ok(change) => change.to_string(),
            Err(_) => MALFORMED.to_owned(),
        },
        Operation::Policy(request) => match PolicyRequest::from_bytes(request) {
            Ok(PolicyRequest::Read | PolicyRequest::Number) => return None,
            Ok(PolicyRequest::Update(update)) => {
                update.changes.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")
            }
            Err(_) => MALFORMED.to_owned(),
        },
        // The other steps of a creation or a deletion follow from these.
        Operation::ChangeFeed { request, .. } => match &**request {
            ChangeFeedRequest::Change(ChangeFeedStep::Create, feed) => {
                format!("create the change feed {}", feed.name)
            }
            ChangeFeedRequest::Change(ChangeFeedStep::Deactivate, feed) => {
                format!("delete the change feed {}", feed.name)
            }
            _ => return None,
        },
        Operation::SqlSessions(request) => match *request {
            SessionRequest::Signal { process_id, terminates: true } => {
                format!("end the session {process_id}")
            }
            SessionRequest::Signal { process_id, .. } => {
                format!("cancel the statement of the session {process_id}")
            }
            SessionRequest::List { .. } | SessionRequest::Cancel { .. } => return None,
        },
        Operation::Transfer { range, to } => format!("{range}: {to} becomes the leader"),
        Operation::MarkRestore { range, mark } => {
            let step = if mark.ended_ts.is_some() { "ends" } else { "begins" };
            format!("{range}: the restore of {} {step}", mark.begun_ts)
        }
        Operation::Protect(Protection::Backup { at_ts }) => format!("the snapshot at {at_ts}"),
        _ => String::new(),
    })
}
