//! The untyped reads of a typed scan, from a snapshot or a transaction.

use std::ops::Range;

use palisade_client::{Bytes, Client, ClientError, Rejection, Snapshot, Transaction};

/// The locks that a scan of a transaction takes.
#[derive(Clone, Copy)]
pub(super) enum Locking {
    Shared,
    Exclusive,
    /// Exclusive locks on the rows that no other transaction has locked.
    SkipLocked,
}

/// The state that a scan reads.
pub(super) enum Source<'a> {
    Snapshot(Snapshot),
    Transaction(&'a mut Transaction, Locking),
    /// The latest entries of an index, and their rows as for [`Locking::SkipLocked`]. A lock on the
    /// entry of a skipped row would delay the commit of the row's holder.
    UnlockedIndex(&'a mut Transaction, Client),
}

/// The first keys of a span, with their values.
pub(super) struct Page {
    pub(super) pairs: Vec<(Bytes, Bytes)>,
    /// True if the span has no other keys. Only the last page may be empty.
    pub(super) is_last: bool,
}

impl Source<'_> {
    /// Reads at most `max_rows` keys, which must be at least 1.
    pub(super) async fn page(
        &mut self,
        span: Range<Bytes>,
        is_backward: bool,
        max_rows: u32,
    ) -> Result<Page, ClientError> {
        match self {
            Self::Snapshot(snapshot) => snapshot_page(snapshot, span, is_backward, max_rows).await,
            Self::UnlockedIndex(_, client) => {
                snapshot_page(&client.snapshot(), span, is_backward, max_rows).await
            }
            Self::Transaction(tx, locking) => {
                let scan = tx.scan(span).limit(max_rows as usize);
                let scan = if is_backward { scan.backward() } else { scan };
                let mut scan = match locking {
                    Locking::Shared => scan,
                    Locking::Exclusive => scan.for_update(),
                    Locking::SkipLocked => scan.skip_locked(),
                };
                let pairs = scan.next_page().await?.unwrap_or_default();
                Ok(Page { pairs, is_last: scan.has_ended() })
            }
        }
    }

    /// Reads a table's schema. A transaction takes a shared lock or a lease, with any `Locking`.
    pub(super) async fn schema(&mut self, key: &Bytes) -> Result<Option<Bytes>, ClientError> {
        match self {
            Self::Snapshot(snapshot) => Ok(snapshot.get(key).await?.map(|found| found.value)),
            Self::Transaction(tx, _) | Self::UnlockedIndex(tx, _) => tx.get_leased(key).await,
        }
    }

    /// Reads the values of rows, in the order of the keys. A row that is skipped has none.
    pub(super) async fn values(
        &mut self,
        keys: &[Bytes],
    ) -> Result<Vec<Option<Bytes>>, ClientError> {
        match self {
            Self::Snapshot(snapshot) => {
                let found = snapshot.get_many(keys).await?;
                Ok(found.into_iter().map(|found| found.map(|found| found.value)).collect())
            }
            Self::Transaction(tx, locking) => locking.read_all(tx, keys).await,
            Self::UnlockedIndex(tx, _) => Locking::SkipLocked.read_all(tx, keys).await,
        }
    }
}

async fn snapshot_page(
    snapshot: &Snapshot,
    span: Range<Bytes>,
    is_backward: bool,
    max_rows: u32,
) -> Result<Page, ClientError> {
    let scan = snapshot.scan(span).across_ranges().page_rows(max_rows);
    let mut scan = if is_backward { scan.backward() } else { scan };
    let rows = scan.next_page().await?.unwrap_or_default();
    let pairs = rows.into_iter().map(|row| (row.key, row.value)).collect();
    Ok(Page { pairs, is_last: scan.has_ended() })
}

impl Locking {
    pub(super) async fn read_all(
        self,
        tx: &mut Transaction,
        keys: &[Bytes],
    ) -> Result<Vec<Option<Bytes>>, ClientError> {
        let mut values = Vec::new();
        match self {
            Self::Shared => return tx.get_many(keys).await,
            Self::Exclusive => {
                // A row's write needs the value again, for its index entries.
                tx.prefetch_for_update(None, keys).await?;
                for key in keys {
                    values.push(tx.get_cached(key, true).await?);
                }
            }
            Self::SkipLocked => {
                for key in keys {
                    values.push(match tx.try_get_for_update(key).await {
                        Err(ClientError::Rejected(Rejection::LockHeld)) => None,
                        result => result?,
                    });
                }
            }
        }
        Ok(values)
    }
}
