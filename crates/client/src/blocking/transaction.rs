//! The blocking form of a transaction.

use std::time::Duration;

use super::declare::blocking_calls;
use crate::{
    Bytes, BytesLike, ClientError, Committed, Expected, Expiry, KeySpan, Savepoint, Transaction,
    TransactionPriority, TransactionScan,
};

/// A [`Transaction`] whose calls block the calling thread.
///
/// # Examples
///
/// ```
/// # use palisade::*; let client = open_blocking("mem:")?;
/// let mut tx = client.begin();
/// tx.put("prices/tea", "3")?;
/// let savepoint = tx.savepoint();
/// tx.clear_span(Prefix("prices/"))?;
/// assert_eq!(tx.scan_prefix("prices/").all()?, []);
/// tx.rollback_to(savepoint)?;
/// assert_eq!(tx.get_many(["prices/tea", "prices/milk"])?, [Some("3".into()), None]);
/// tx.commit()?;
/// # Ok::<(), Error>(())
/// ```
#[derive(Debug)]
pub struct BlockingTransaction(pub(super) Transaction);

impl BlockingTransaction {
    /// Returns the asynchronous transaction. For typed tables; no part of the public API.
    #[doc(hidden)]
    pub fn as_async(&mut self) -> &mut Transaction {
        &mut self.0
    }

    blocking_calls! { Transaction:
        async fn get(&mut self, key: impl BytesLike) -> Result<Option<Bytes>, ClientError>;
        async fn get_for_update(&mut self, key: impl BytesLike)
            -> Result<Option<Bytes>, ClientError>;
        async fn try_get_for_update(&mut self, key: impl BytesLike)
            -> Result<Option<Bytes>, ClientError>;
        async fn get_leased(&mut self, key: impl BytesLike) -> Result<Option<Bytes>, ClientError>;
        async fn get_many<K: BytesLike>(&mut self, keys: impl IntoIterator<Item = K>)
            -> Result<Vec<Option<Bytes>>, ClientError>;
        async fn get_many_for_update<K: BytesLike>(&mut self, keys: impl IntoIterator<Item = K>)
            -> Result<Vec<Option<Bytes>>, ClientError>;
        async fn get_many_mixed<K: BytesLike>(
            &mut self,
            shared: impl IntoIterator<Item = K>,
            for_update: impl IntoIterator<Item = K>,
        ) -> Result<Vec<Option<Bytes>>, ClientError>;
        fn scan(&mut self, span: impl KeySpan)
            -> BlockingTransactionScan<'_> as BlockingTransactionScan;
        fn scan_prefix(&mut self, prefix: impl AsRef<[u8]>)
            -> BlockingTransactionScan<'_> as BlockingTransactionScan;

        fn put(&mut self, key: impl BytesLike, value: impl BytesLike) -> Result<(), ClientError>;
        async fn insert(&mut self, key: impl BytesLike, value: impl BytesLike)
            -> Result<(), ClientError>;
        async fn compare_and_set(
            &mut self,
            key: impl BytesLike,
            expected: Expected,
            value: impl BytesLike,
        ) -> Result<(), ClientError>;
        fn delete(&mut self, key: impl BytesLike) -> Result<(), ClientError>;
        fn clear_span(&mut self, span: impl KeySpan) -> Result<(), ClientError>;
        async fn delete_span(&mut self, span: impl KeySpan) -> Result<u64, ClientError>;
        fn add(&mut self, key: impl BytesLike, number: i64) -> Result<(), ClientError>;
        fn min(&mut self, key: impl BytesLike, number: i64) -> Result<(), ClientError>;
        fn max(&mut self, key: impl BytesLike, number: i64) -> Result<(), ClientError>;

        fn put_expiring(
            &mut self,
            key: impl BytesLike,
            value: impl BytesLike,
            expiry: impl Into<Expiry>,
        ) -> Result<(), ClientError>;
        fn expire(&mut self, key: impl BytesLike, expiry: impl Into<Expiry>)
            -> Result<(), ClientError>;
        fn persist(&mut self, key: impl BytesLike) -> Result<(), ClientError>;
        async fn keep_expiry(&mut self, key: impl BytesLike) -> Result<(), ClientError>;
        async fn expire_if_unset(&mut self, key: impl BytesLike, expiry: impl Into<Expiry>)
            -> Result<(), ClientError>;

        fn set_call_timeout(&mut self, timeout: Duration);
        async fn commit(self) -> Result<Option<Committed>, ClientError>;
        fn rollback(self);
        fn priority(&mut self) -> TransactionPriority;
        fn savepoint(&mut self) -> Savepoint;
        fn rollback_to(&mut self, savepoint: Savepoint) -> Result<(), ClientError>;
        fn release_savepoint(&mut self, savepoint: Savepoint) -> Result<(), ClientError>;
        fn allow_speculative_reads(&mut self);
    }
}

/// A [`TransactionScan`] whose rows are read by blocking the calling thread.
#[derive(Debug)]
pub struct BlockingTransactionScan<'a>(TransactionScan<'a>);

impl BlockingTransactionScan<'_> {
    blocking_calls! { TransactionScan:
        #[must_use]
        fn backward(self) -> Self as Self;
        #[must_use]
        fn page_rows(self, max_rows: u32) -> Self as Self;
        #[must_use]
        fn limit(self, rows: usize) -> Self as Self;
        #[must_use]
        fn for_update(self) -> Self as Self;
        #[must_use]
        fn skip_locked(self) -> Self as Self;
        async fn next_page(&mut self) -> Result<Option<Vec<(Bytes, Bytes)>>, ClientError>;
        async fn all(self) -> Result<Vec<(Bytes, Bytes)>, ClientError>;
    }
}
