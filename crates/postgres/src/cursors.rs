//! The portals of the protocol and the cursors of SQL have the same names, and each kind serves as
//! the other. The connection has the former, and the session has the latter.

use std::{cell::Cell, future::pending};

use palisade_sql::{Code, CursorUse, Error, Portal, Statement};

use crate::{
    connection::Connection,
    extended::duplicate_cursor,
    replies::Signal,
    results::{Progress, Results},
};

impl Connection<'_> {
    /// Answers an `Execute` that names a cursor.
    pub(crate) async fn execute_cursor(&mut self, name: &str, max_rows: u64) -> Result<(), Error> {
        let fetch =
            Portal::from(Statement::fetch(name, max_rows)).for_client(self.follow_encoding());
        let activity = self.session.activity().clone();
        let mut results = Results {
            activity: &activity,
            idle_limit: None,
            stream: self.stream,
            portal: Some(name),
            status: self.session.status(),
            max_rows: u64::MAX,
            since: &Cell::new(None),
            free_bytes: 0,
            progress: Progress::default(),
        };
        // The rows are in memory, so nothing waits but the socket.
        self.session.execute(&fetch, &mut results, false, pending()).await?;
        match results.progress.rows {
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
        let open = self.objects.portal(name)?;
        let portal = open.portal.clone();
        if portal.statement.columns().is_none() || returns_rows && !is_simple {
            let message = "a portal without rows as a cursor, and a prepared FETCH from a portal, \
                           are not supported";
            return Err(Error::new(Code::NotSupported, message));
        }
        if open.rest.is_none() {
            self.run(&portal, Some(name), 0, false).await?;
        }
        let rest = self.objects.portal(name)?.rest.as_mut().expect("the portal has run");
        let (messages, rows) = rest.take(count)?;
        let replies = &mut self.stream.replies;
        if returns_rows {
            replies.columns(portal.statement.columns(), &portal.binary_columns);
            replies.bytes.extend(&messages);
        }
        replies.complete(&format!("{} {rows}", if returns_rows { "FETCH" } else { "MOVE" }));
        Ok(())
    }
}
