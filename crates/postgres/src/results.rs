//! Sends the rows of a statement, and receives the data of `COPY`.
//!
//! After the rows that `Execute` has asked for, the statement pauses while the client only fetches
//! more of them. If the client needs the session for anything else, the rest is kept in memory.

use std::{cell::Cell, time::Duration};

use palisade_sql::{
    Activity, Code, CopyHeader, Error, Header, MAX_COPY_BYTES, Output, Statement, Status,
    check_growth,
};
use tokio::time::Instant;

use crate::{
    replies::Signal,
    requests::{Request, violation},
    stream::Stream,
};

pub(crate) struct Results<'a> {
    pub(crate) activity: &'a Activity,
    pub(crate) stream: &'a mut Stream,
    /// The name of the portal, or `None` in a simple query.
    pub(crate) portal: Option<&'a str>,
    pub(crate) status: Status,
    pub(crate) max_rows: u64,
    /// Since when the client waits.
    pub(crate) since: &'a Cell<Option<Instant>>,
    pub(crate) idle_limit: Option<Duration>,
    pub(crate) free_bytes: usize,
    pub(crate) progress: Progress,
}

#[derive(Debug, Default)]
pub(crate) struct Progress {
    /// The rows since the last `Execute`.
    pub(crate) rows: u64,
    pub(crate) was_suspended: bool,
    pub(crate) is_copy: bool,
    /// The rows that are kept. While there is a list, the client awaits no reply of this statement.
    pub(crate) rest: Option<Vec<u8>>,
    /// True if further rows have found no room.
    pub(crate) is_cut: bool,
}

impl Results<'_> {
    /// Returns false if the client will fetch no further row.
    async fn pause(&mut self) -> Result<bool, Error> {
        self.stream.replies.signal(Signal::PortalSuspended);
        self.since.set(None);
        let (name, is_idle) = (self.portal.unwrap_or_default(), self.status == Status::Idle);
        let ends = |text: &str| Statement::parse(text).is_ok_and(|all| all[0].ends_transaction());
        self.progress.was_suspended = true;
        self.progress.rest = Some(Vec::new());
        let is_needed = loop {
            self.stream.wait(self.idle_limit).await?;
            let (tag, body) = self.stream.peek().await?;
            match Request::decode(Some(tag), body) {
                Ok(Request::Flush) => {}
                Ok(Request::Sync) if !is_idle => {
                    self.activity.show_paused(true);
                    self.stream.replies.ready(self.status);
                }
                Ok(Request::Execute { portal, max_rows }) if portal == name => {
                    (self.max_rows, self.progress.rows, self.progress.rest) = (max_rows, 0, None);
                }
                Ok(Request::Sync | Request::Terminate) => break false,
                Ok(
                    Request::Close { is_portal: true, name: other }
                    | Request::Bind { portal: other, .. },
                ) => break other != name,
                Ok(Request::Query(text)) => break !name.is_empty() && !ends(text),
                Ok(Request::Parse { text, .. }) => break !ends(text),
                _ => break true,
            }
            self.stream.take().await?;
            if self.progress.rest.is_none() {
                break true;
            }
        };
        self.since.set(Some(Instant::now()));
        self.activity.show_paused(false);
        Ok(is_needed)
    }
}

impl Output for Results<'_> {
    fn wanted_rows(&self) -> u64 {
        if self.progress.rest.is_some() { u64::MAX } else { self.max_rows - self.progress.rows }
    }

    async fn send(
        &mut self,
        header: Option<Header<'_>>,
        messages: &[u8],
        rows: u64,
    ) -> Result<bool, Error> {
        match header {
            Some(Header::Rows(columns)) if self.portal.is_none() => {
                self.stream.replies.columns(Some(columns), &[]);
            }
            Some(Header::Copy(header)) => {
                self.stream.replies.begin_copy(false, header);
                (self.progress.is_copy, self.max_rows) = (true, u64::MAX);
            }
            _ => {}
        }
        if let Some(rest) = &mut self.progress.rest {
            self.progress.is_cut |= rest.len() + messages.len() > self.free_bytes
                || check_growth(rest.len() + messages.len(), messages.len()).is_err();
            rest.extend(if self.progress.is_cut { &[] } else { messages });
            return Ok(!self.progress.is_cut);
        }
        self.stream.replies.bytes.extend(messages);
        self.progress.rows += rows;
        if self.progress.rows < self.max_rows {
            self.stream.flush_if_full().await.map(|()| true)
        } else {
            self.pause().await
        }
    }

    fn request_data(&mut self, header: CopyHeader) {
        self.stream.replies.begin_copy(true, header);
    }

    async fn receive(&mut self, data: &mut Vec<u8>) -> Result<bool, Error> {
        loop {
            let (tag, body) = self.stream.take().await?;
            self.stream.check_taken()?;
            match Request::decode(Some(tag), &body)? {
                Request::CopyData(part) if data.len() + part.len() <= MAX_COPY_BYTES => {
                    check_growth(data.len() + part.len(), part.len())?;
                    data.extend(part);
                    return Ok(true);
                }
                Request::CopyData(_) => {
                    return Err(Error::new(
                        Code::LimitExceeded,
                        format!(
                            "COPY takes at most {} MiB: set palisade.copy_batch_rows",
                            MAX_COPY_BYTES >> 20
                        ),
                    ));
                }
                Request::CopyDone => return Ok(false),
                Request::CopyFail(reason) => {
                    return Err(Error::new(
                        Code::Canceled,
                        format!("COPY from stdin failed: {reason}"),
                    ));
                }
                Request::Flush | Request::Sync => {}
                _ => {
                    return Err(self
                        .stream
                        .fail(violation(format!("unexpected message type {tag} during COPY"))));
                }
            }
        }
    }
}
