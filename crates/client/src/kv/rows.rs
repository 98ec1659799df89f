//! The rows of a scan, one at a time.

use std::{
    fmt, mem,
    pin::Pin,
    task::{Context, Poll, ready},
    vec,
};

use futures_lite::{Stream, StreamExt};
use palisade_wire::Row;

use crate::{ClientError, Scan};

impl Scan {
    /// Returns the rows as a stream. On a cluster, it requests the next page ahead of time.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// let mut users = client.scan_prefix("users/").rows();
    /// while let Some(row) = users.next().await {
    ///     println!("{:?}", row?.key);
    /// }
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub fn rows(self) -> Rows {
        Rows { page: Vec::new().into_iter(), next: Next::after(self.across_ranges()) }
    }
}

type Page = (Scan, Result<Option<Vec<Row>>, ClientError>);

/// The rows of a scan, as a stream; see [`Scan::rows`]. It holds at most two pages in memory, and
/// ends after an error. [`Scan::next_page`] can continue after one.
pub struct Rows {
    pub(crate) page: vec::IntoIter<Row>,
    next: Next,
}

/// The page after the current one.
enum Next {
    Reading(Pin<Box<dyn Future<Output = Page> + Send>>),
    Read(Box<Page>),
    None,
}

impl Rows {
    /// Returns the next row, or `None` at the end.
    ///
    /// # Errors
    ///
    /// As for [`Scan::next_page`]. The stream has then ended.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// let mut rows = client.scan(..).rows();
    /// let first = rows.next().await.transpose()?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn next(&mut self) -> Option<Result<Row, ClientError>> {
        StreamExt::next(self).await
    }
}

impl Next {
    fn after(scan: Scan) -> Self {
        Self::Reading(Box::pin(async move {
            let mut scan = scan;
            let page = scan.next_page().await;
            (scan, page)
        }))
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Option<Page>> {
        let page = match mem::replace(self, Self::None) {
            Self::Reading(mut reading) => match reading.as_mut().poll(cx) {
                Poll::Ready(page) => page,
                Poll::Pending => {
                    *self = Self::Reading(reading);
                    return Poll::Pending;
                }
            },
            Self::Read(page) => *page,
            Self::None => return Poll::Ready(None),
        };
        Poll::Ready(Some(page))
    }
}

impl Stream for Rows {
    type Item = Result<Row, ClientError>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            if let Some(row) = self.page.next() {
                return Poll::Ready(Some(Ok(row)));
            }
            let Some((scan, page)) = ready!(self.next.poll(cx)) else { return Poll::Ready(None) };
            let reads_ahead = scan.reads_ahead();
            match page {
                Ok(None) => return Poll::Ready(None),
                Ok(Some(rows)) => {
                    self.page = rows.into_iter();
                    self.next = Next::after(scan);
                    // Sends the request for the next page, which is read while these rows are used.
                    if reads_ahead && let Poll::Ready(Some(page)) = self.next.poll(cx) {
                        self.next = Next::Read(Box::new(page));
                    }
                }
                Err(error) => return Poll::Ready(Some(Err(error))),
            }
        }
    }
}

impl fmt::Debug for Rows {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Rows").field("page", &self.page.len()).finish_non_exhaustive()
    }
}
