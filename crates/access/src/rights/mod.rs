//! Decides whether the rights of a connection permit a request.
//!
//! Invariants:
//! - A request needs to read each key on which its answer depends. So a condition needs reading,
//!   and arithmetic needs both reading and writing.
//! - A request needs to write each key that it changes or locks exclusively.
//! - A request without keys names its transaction by a random id, which no other client learns.
//! - No match has a wildcard, so a new kind of request does not build until it has a rule.

mod denial;
mod key_set;
mod system_keys;

use bytes::Bytes;
use palisade_wire::{
    ChangeFeedRequest, ChangeFeedStep, Commit, INVITATION_PREFIX, Locking, Operation, Protection,
    ReadItem, ReadKind, ReadTarget, Request, Span, is_system_key,
};

pub use denial::{Denial, request_kind};
pub use key_set::KeySet;
use system_keys::{covers, ends_lease, owns_record, records_of};

/// All that the roles of a user grant. None of the three rights implies another.
///
/// # Examples
///
/// ```
/// use palisade_access::{Denial, Rights};
/// use palisade_wire::{Operation, Request};
///
/// let request = Request::new(1, Operation::Finalize);
/// assert_eq!(Rights::client().check(&request), Err(Denial::Administer));
/// assert_eq!(Rights::admin().check(&request), Ok(()));
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rights {
    /// The keys that may be read, watched, and locked for reading.
    pub read: KeySet,
    /// The keys that may be written and deleted.
    pub write: KeySet,
    /// True if nodes, ranges, users and roles may be changed.
    pub administers: bool,
}

impl Rights {
    /// Returns the rights of the built-in role `client`: reading and writing all keys.
    pub fn client() -> Self {
        Self { read: KeySet::all(), write: KeySet::all(), administers: false }
    }

    /// Returns the rights of the built-in role `admin`: those of `client`, and administration.
    pub fn admin() -> Self {
        Self { administers: true, ..Self::client() }
    }

    /// Returns true if status and range map may show any key, such as the bound of a range.
    pub fn sees_all_keys(&self) -> bool {
        self.administers || self.read.is_all()
    }

    /// Checks that a request is permitted.
    ///
    /// # Errors
    ///
    /// The first right that it lacks. Not retryable.
    pub fn check(&self, request: &Request) -> Result<(), Denial> {
        if request.is_restore {
            self.check_administers()?;
        }
        match &request.operation {
            Operation::Get { key, kind, .. } => self.check_get(key, locks_exclusively(kind)),
            Operation::Scan { scan, kind } => {
                self.check_scan(&scan.begin, scan.end.as_ref(), locks_exclusively(kind))
            }
            Operation::RunProgram { scan, .. } => {
                self.check_scan(&scan.scan.begin, scan.scan.end.as_ref(), false)
            }
            Operation::ReadMany { items, kind, .. } => {
                items.iter().try_for_each(|item| self.check_item(item, kind))
            }
            Operation::Commit { request, .. } => self.check_commit(&request.commit),
            Operation::CommitDistributed { request, participants, .. } => {
                self.check_commit(&request.commit)?;
                participants.iter().try_for_each(|part| self.check_commit(&part.commit))
            }
            Operation::Prepare { part, .. } => self.check_commit(&part.commit),
            Operation::Stage { request, .. } => self.check_commit(&request.writes),
            Operation::Discard { .. } => self.check_writes_any(),
            Operation::KeepLocks { .. } | Operation::FindOutcome { .. } => self.check_any_key(),
            // Clients probe a connection with this. It has no effect.
            Operation::KeepVersions { at_ts } if at_ts.to_bits() == 0 => Ok(()),
            Operation::KeepVersions { .. } | Operation::Protect(Protection::Snapshots { .. }) => {
                require(!self.read.is_empty(), || Denial::ReadAny)
            }
            Operation::Protect(Protection::Backup { .. }) => {
                require(self.read.is_all(), || Denial::ReadSpan(ALL_KEYS))
            }
            // A transaction must be able to release its locks after it has lost its rights.
            Operation::Rollback { .. } | Operation::ChangeLocks { .. } => Ok(()),
            // Its answer has neither keys nor the ids of transactions.
            Operation::LockWaits => self.check_any_key(),
            // The node decides for each session: see `SessionViewer`.
            Operation::SqlSessions(_) if self.administers => Ok(()),
            Operation::SqlSessions(_) => self.check_any_key(),
            // The node removes the keys from the answers that the user may not see.
            Operation::RangeMap | Operation::MapPart(_) | Operation::Status => Ok(()),
            Operation::Versions | Operation::Identity => Ok(()),
            Operation::ChangeFeed { request, .. } => self.check_change_feed(request),
            Operation::MarkRestore { .. } => {
                self.check_administers()?;
                require(self.write.is_all(), || Denial::WriteSpan(ALL_KEYS))
            }
            Operation::Control(_)
            | Operation::Transfer { .. }
            | Operation::Finalize
            | Operation::Policy(_)
            | Operation::Recover(_)
            | Operation::Compact { .. } => self.check_administers(),
        }
    }

    fn check_get(&self, key: &Bytes, is_exclusive: bool) -> Result<(), Denial> {
        self.check_read(key)?;
        if is_exclusive { self.check_write(key) } else { Ok(()) }
    }

    fn check_scan(
        &self,
        begin: &Bytes,
        end: Option<&Bytes>,
        is_exclusive: bool,
    ) -> Result<(), Denial> {
        let is_in = |keys: &KeySet| covers(keys, begin, end.map(Bytes::as_ref));
        let span = || Span { begin: begin.clone(), end: end.cloned() };
        require(is_in(&self.read), || Denial::ReadSpan(span()))?;
        require(!is_exclusive || is_in(&self.write), || Denial::WriteSpan(span()))
    }

    fn check_item(&self, item: &ReadItem, kind: &ReadKind) -> Result<(), Denial> {
        let is_exclusive = matches!(kind, ReadKind::Locking(_)) && item.strength.is_exclusive();
        match &item.target {
            ReadTarget::Key(key) => self.check_get(key, is_exclusive),
            ReadTarget::Page { span, .. } => {
                self.check_scan(&span.begin, span.end.as_ref(), is_exclusive)
            }
        }
    }

    /// A feed holds the history of all ranges, so only the users of all keys create or delete one.
    fn check_change_feed(&self, request: &ChangeFeedRequest) -> Result<(), Denial> {
        use ChangeFeedStep::{Acknowledge, Activate, Advance, Create, Deactivate, Hold, Remove};
        let span = match request {
            ChangeFeedRequest::List(span) => span,
            ChangeFeedRequest::Change(Acknowledge | Advance, record) => &record.span,
            ChangeFeedRequest::Change(Create | Hold | Activate | Deactivate | Remove, _) => {
                require(self.write.is_all(), || Denial::WriteSpan(ALL_KEYS))?;
                &ALL_KEYS
            }
        };
        let is_granted = self.read.covers(&span.begin, span.end.as_deref());
        require(is_granted, || Denial::ReadSpan(span.clone()))
    }

    fn check_commit(&self, commit: &Commit) -> Result<(), Denial> {
        // A user who reads all keys knows the ids of all leases, and so must not end any.
        let may_end_leases = self.write.is_all() || !self.read.is_all();
        for write in &commit.writes {
            self.check_write(&write.key)?;
            // The old value of an invitation would undo its revocation.
            if !self.administers && write.key.starts_with(INVITATION_PREFIX) {
                return Err(Denial::Administer);
            }
            require(may_end_leases || !ends_lease(write), || Denial::Write(write.key.clone()))?;
        }
        // A change of a deadline reveals nothing of its row.
        let computed = commit.writes.iter().filter(|it| it.is_computed()).map(|it| &it.key);
        let checked = commit.conditions.iter().map(|condition| &condition.key);
        checked.chain(computed).try_for_each(|key| self.check_read(key))?;
        for span in commit.deleted_spans() {
            let is_granted = covers(&self.write, &span.begin, span.end.as_deref());
            require(is_granted, || Denial::WriteSpan(span.clone()))?;
        }
        // The keys of staged chunks were checked on their arrival.
        if commit.is_staged() { self.check_writes_any() } else { self.check_any_key() }
    }

    fn check_read(&self, key: &Bytes) -> Result<(), Denial> {
        require(self.holds(&self.read, key), || Denial::Read(key.clone()))
    }

    fn check_write(&self, key: &Bytes) -> Result<(), Denial> {
        require(self.holds(&self.write, key), || Denial::Write(key.clone()))
    }

    fn holds(&self, granted: &KeySet, key: &[u8]) -> bool {
        if is_system_key(key) {
            return granted.is_all() || granted.holds_sql_key(key) || owns_record(&self.write, key);
        }
        granted.holds(key)
    }

    /// Returns the keys whose ranges the user must know: those of its grants, and their records.
    pub fn routed_keys(&self) -> KeySet {
        self.read.union(&self.write).union(&records_of(&self.write))
    }

    fn check_writes_any(&self) -> Result<(), Denial> {
        require(!self.write.is_empty(), || Denial::WriteAny)
    }

    fn check_any_key(&self) -> Result<(), Denial> {
        require(!self.read.is_empty() || !self.write.is_empty(), || Denial::ReadAny)
    }

    fn check_administers(&self) -> Result<(), Denial> {
        require(self.administers, || Denial::Administer)
    }
}

const ALL_KEYS: Span = Span { begin: Bytes::new(), end: None };

fn require(is_granted: bool, denial: impl FnOnce() -> Denial) -> Result<(), Denial> {
    if is_granted { Ok(()) } else { Err(denial()) }
}

fn locks_exclusively(kind: &ReadKind) -> bool {
    match kind {
        ReadKind::Locking(Locking { exclusive, .. }) => *exclusive,
        ReadKind::Latest
        | ReadKind::LatestOfKey
        | ReadKind::Leased
        | ReadKind::RecallableLease { .. }
        | ReadKind::Snapshot
        | ReadKind::AsOf(_)
        | ReadKind::Stale { .. }
        | ReadKind::NextChange { .. } => false,
    }
}
