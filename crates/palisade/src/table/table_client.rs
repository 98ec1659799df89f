//! The two kinds of client that a table can use.

use std::pin::Pin;

use palisade_client::{
    BlockingClient, BlockingSnapshot, BlockingTransaction, Client, ClientError, Snapshot,
    Transaction, block_on,
};

/// A [`Client`] or a [`BlockingClient`], as the database of a [`Table`](crate::Table). Only this
/// crate implements it.
pub trait TableClient: Sealed + Clone + Send + Sync + 'static {
    /// `Result<T, ClientError>` for a blocking client, and a future of it for an asynchronous one.
    type Output<T>;
    /// The client's kind of transaction.
    type Transaction;
    /// The client's kind of snapshot.
    type Snapshot;

    #[doc(hidden)]
    fn output<T>(
        call: impl Future<Output = Result<T, ClientError>> + Send + 'static,
    ) -> Self::Output<T>;

    #[doc(hidden)]
    fn async_client(&self) -> &Client;

    #[doc(hidden)]
    fn async_transaction(tx: &mut Self::Transaction) -> &mut Transaction;

    #[doc(hidden)]
    fn async_snapshot(snapshot: &Self::Snapshot) -> &Snapshot;
}

pub trait Sealed {}

impl Sealed for Client {}
impl Sealed for BlockingClient {}

impl TableClient for Client {
    type Output<T> = Pin<Box<dyn Future<Output = Result<T, ClientError>> + Send>>;
    type Transaction = Transaction;
    type Snapshot = Snapshot;

    fn output<T>(
        call: impl Future<Output = Result<T, ClientError>> + Send + 'static,
    ) -> Self::Output<T> {
        Box::pin(call)
    }

    fn async_client(&self) -> &Client {
        self
    }

    fn async_transaction(tx: &mut Transaction) -> &mut Transaction {
        tx
    }

    fn async_snapshot(snapshot: &Snapshot) -> &Snapshot {
        snapshot
    }
}

impl TableClient for BlockingClient {
    type Output<T> = Result<T, ClientError>;
    type Transaction = BlockingTransaction;
    type Snapshot = BlockingSnapshot;

    fn output<T>(
        call: impl Future<Output = Result<T, ClientError>> + Send + 'static,
    ) -> Self::Output<T> {
        block_on(call)
    }

    fn async_client(&self) -> &Client {
        self.inner()
    }

    fn async_transaction(tx: &mut BlockingTransaction) -> &mut Transaction {
        tx.as_async()
    }

    fn async_snapshot(snapshot: &BlockingSnapshot) -> &Snapshot {
        snapshot.as_async()
    }
}
