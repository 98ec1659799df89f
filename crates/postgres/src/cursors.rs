//! The answers that a client fetches in parts.
//!
//! The portals of the protocol and the cursors of SQL have the same names, and each kind serves as
//! the other. The connection has the former, and the session has the latter.

use palisade_sql::{Code, CursorUse, Error, Fetched, Portal, Statement};

use crate::{
    connection::Connection,
    extended::{Rest, duplicate_cursor, with_count},
    replies::Signal,
    results::Results,
};

impl Connection<'_> {
    /// Answers an `Execute` of a portal that has run, or that may have rows left afterwards.
    pub(crate) async fn execute_in_parts(
        &mut self,
        name: &str,
        max_rows: u64,
    ) -> Result<(), Error> {
        match self.fetch_portal(name, max_rows, true).await? {
            Fetched { rows, tag: Some(tag) } => {
                self.stream.replies.complete(&with_count(&tag, rows));
            }
            Fetched { tag: None, .. } => self.stream.replies.signal(Signal::PortalSuspended),
        }
        Ok(())
    }

    /// Sends or skips the next rows of a portal. The first part counts as the call of its
    /// statement.
    async fn fetch_portal(
        &mut self,
        name: &str,
        max_rows: u64,
        sends_rows: bool,
    ) -> Result<Fetched, Error> {
        let (since, deadline) = self.begin_statement();
        let open = self.objects.portal(name)?;
        let (statement, is_first) = (open.portal.statement.clone(), open.rest.is_none());
        let stop = || self.interruption.wait(deadline);
        let rest = match &mut open.rest {
            Some(rest) => rest,
            None => {
                open.rest.insert(Rest::Rows(self.session.open_portal(&open.portal, stop()).await?))
            }
        };
        let rows = match rest {
            Rest::Rows(rows) => rows,
            Rest::Tag(tag) => return Ok(Fetched { rows: 0, tag: Some(tag.clone()) }),
        };
        let mut results = Results::new(self.stream, false, u64::MAX);
        let output = sends_rows.then_some(&mut results);
        let fetched = self.session.fetch_portal(rows, max_rows, output, stop()).await;
        if is_first {
            let tag = |Fetched { rows, tag }: &Fetched| {
                tag.clone().unwrap_or_else(|| format!("SELECT {rows}"))
            };
            self.observe(&statement, fetched.as_ref().map(tag).as_deref().map_err(|it| *it), since);
        }
        fetched
    }

    /// Answers an `Execute` that names a cursor.
    pub(crate) async fn execute_cursor(&mut self, name: &str, max_rows: u64) -> Result<(), Error> {
        let fetch =
            Portal::from(Statement::fetch(name, max_rows)).for_client(self.follow_encoding());
        let (_, deadline) = self.begin_statement();
        let mut results = Results::new(self.stream, false, u64::MAX);
        self.session.execute(&fetch, &mut results, false, self.interruption.wait(deadline)).await?;
        match results.rows {
            rows if rows == max_rows => self.stream.replies.signal(Signal::PortalSuspended),
            rows => self.stream.replies.complete(&format!("SELECT {rows}")),
        }
        Ok(())
    }

    /// Answers a statement whose cursor is a portal. The rows keep the formats of its `Bind`, which
    /// only the simple protocol can tell the client.
    pub(crate) async fn use_as_cursor(
        &mut self,
        name: &str,
        usage: CursorUse,
        is_simple: bool,
    ) -> Result<(), Error> {
        let (count, returns_rows) = match usage {
            CursorUse::Declare => return Err(duplicate_cursor(name)),
            CursorUse::Jump => {
                return Err(Error::new(
                    Code::NotSupported,
                    "a position in a portal is not supported",
                ));
            }
            CursorUse::Backward => {
                return Err(Error::new(Code::WrongState, "cursor can only scan forward"));
            }
            CursorUse::Forward { rows, returns_rows } => (rows, returns_rows),
        };
        let portal = self.objects.portal(name)?.portal.clone();
        if portal.statement.columns().is_none() || returns_rows && !is_simple {
            let message = "a portal without rows as a cursor, and a prepared FETCH from a portal, \
                           are not supported";
            return Err(Error::new(Code::NotSupported, message));
        }
        if returns_rows {
            self.stream.replies.columns(portal.statement.columns(), &portal.binary_columns);
        }
        let Fetched { rows, .. } = self.fetch_portal(name, count, returns_rows).await?;
        let verb = if returns_rows { "FETCH" } else { "MOVE" };
        self.stream.replies.complete(&format!("{verb} {rows}"));
        Ok(())
    }
}
