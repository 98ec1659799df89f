//! Decides which sessions of SQL a caller may see and signal.

use palisade_wire::{KeySpan, Prefix, SqlSession};

use crate::{Rights, SqlDatabases};

/// A caller who asks about sessions.
///
/// # Examples
///
/// ```
/// use palisade_access::{Rights, SessionViewer};
/// use palisade_wire::SqlSession;
///
/// let session = SqlSession { user: "web".to_owned(), ..SqlSession::default() };
/// let other = SessionViewer { user: Some("reports"), rights: &Rights::client() };
/// assert!(other.may_see(&session));
/// assert!(!other.may_see_details(&session) && !other.may_signal(&session));
/// ```
#[derive(Clone, Copy, Debug)]
pub struct SessionViewer<'a> {
    /// `None` for a login by a key of the cluster, or without any credential.
    pub user: Option<&'a str>,
    /// Its rights.
    pub rights: &'a Rights,
}

impl SessionViewer<'_> {
    /// Returns true if it may know that a session exists, and see its locks.
    pub fn may_see(&self, session: &SqlSession) -> bool {
        let (begin, end) = Prefix(SqlDatabases::prefix_of(session.database_id)).into_bounds();
        self.may_signal(session) || self.rights.read.covers(&begin, end.as_deref())
    }

    /// Returns true if it may see the statement and the address of a session.
    pub fn may_see_details(&self, session: &SqlSession) -> bool {
        self.may_signal(session) || self.user.is_none() && self.rights.read.is_all()
    }

    /// Returns true if it may cancel the statements of a session, and end it.
    pub fn may_signal(&self, session: &SqlSession) -> bool {
        self.rights.administers || self.user == Some(&session.user)
    }
}
