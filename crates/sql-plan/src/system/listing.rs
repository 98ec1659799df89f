//! The prepared statements and the cursors of a session.
//!
//! They have several owners, and end in many ways. So each owner keeps an [`Entry`] alive, and the
//! session's [`Listing`] has only weak references.

use std::{
    cell::RefCell,
    rc::{Rc, Weak},
};

use palisade_sql_values::types::Oid;

use crate::syntax::ast::CursorOptions;

/// A row of `pg_prepared_statements` or of `pg_cursors`.
#[derive(Debug)]
pub struct Entry {
    /// The name that the client has given it.
    pub name: String,
    /// The text of its statement.
    pub text: String,
    /// A value of `timestamptz`.
    pub created_us: i64,
    /// The table in which it is shown.
    pub kind: EntryKind,
}

/// What only one of the two tables shows.
#[derive(Debug)]
pub enum EntryKind {
    /// A prepared statement.
    Statement {
        /// The types of its parameters.
        types: Vec<Oid>,
        /// True for `PREPARE`, and false for the protocol.
        is_from_sql: bool,
    },
    /// A cursor or a portal.
    Cursor(CursorOptions),
}

/// The entries of one session.
#[derive(Debug, Default)]
pub struct Listing(RefCell<Vec<Weak<Entry>>>);

impl Listing {
    /// Lists an entry until the result is dropped.
    pub fn add(&self, entry: Entry) -> Rc<Entry> {
        let (entry, mut all) = (Rc::new(entry), self.0.borrow_mut());
        if all.len() == all.capacity() {
            all.retain(|known| known.strong_count() > 0);
        }
        all.push(Rc::downgrade(&entry));
        entry
    }

    pub(super) fn entries(&self) -> Vec<Rc<Entry>> {
        self.0.borrow().iter().filter_map(Weak::upgrade).collect()
    }
}
