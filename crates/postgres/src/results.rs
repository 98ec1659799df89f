//! Sends the rows of a statement, and receives the data of `COPY`.

use std::iter;

use palisade_sql::{Code, CopyHeader, Error, Header, MAX_COPY_BYTES, Output, Portal, check_growth};

use crate::{
    requests::{Request, violation},
    stream::Stream,
    upcoming::Upcoming,
};

pub(crate) struct Results<'a> {
    stream: &'a mut Stream,
    /// True in a simple query, whose answer describes its columns.
    is_simple: bool,
    max_rows: u64,
    /// The rows that it has sent.
    pub(crate) rows: u64,
    pub(crate) is_copy: bool,
    pub(crate) upcoming: Upcoming<'a>,
}

impl<'a> Results<'a> {
    pub(crate) fn new(stream: &'a mut Stream, is_simple: bool, max_rows: u64) -> Self {
        Self { stream, is_simple, max_rows, rows: 0, is_copy: false, upcoming: Upcoming::none() }
    }
}

impl Output for Results<'_> {
    fn wanted_rows(&self) -> u64 {
        self.max_rows - self.rows
    }

    async fn send(
        &mut self,
        header: Option<Header<'_>>,
        messages: &[u8],
        rows: u64,
    ) -> Result<bool, Error> {
        match header {
            Some(Header::Rows(columns)) if self.is_simple => {
                self.stream.replies.columns(Some(columns), &[]);
            }
            Some(Header::Copy(header)) => {
                self.stream.replies.begin_copy(false, header);
                self.is_copy = true;
            }
            _ => {}
        }
        self.stream.replies.bytes.extend(messages);
        self.rows += rows;
        self.stream.flush_if_full().await.map(|()| self.rows < self.max_rows)
    }

    fn may_have_next_statement(&self) -> bool {
        self.upcoming.may_have_next(self.stream.input())
    }

    fn next_statements(&self) -> impl Iterator<Item = Portal> {
        let mut upcoming = self.upcoming.clone();
        iter::from_fn(move || upcoming.next(self.stream.input()))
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
