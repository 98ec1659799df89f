//! Runs a transaction again until it keeps its locks.

use std::time::Instant;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use palisade_clock::Timestamp;
use palisade_wire::{Commit, Expiry};

use super::{Speculation, TIME_USED_UP, Transaction};
use crate::{Client, ClientError, results::Committed};

impl Client {
    /// Runs a transaction: reads, then writes, atomically and strictly serializable. Other clients
    /// cannot change what it has read. They see its writes only after the commit, unless they
    /// [speculate](Transaction::allow_speculative_reads).
    ///
    /// `body` is run again from its start if the transaction loses its locks, to an older
    /// transaction or to a change of leader. So `body` should have no effects beside calls of the
    /// transaction. It may work between calls for as long as the deadline allows. If it returns
    /// an error, the transaction is rolled back. An error that it returns after the loss of the
    /// locks is discarded, because `body` runs again. All tries together end by the client's
    /// deadline, apart from the time that `body` itself takes.
    ///
    /// Waits for locks of older transactions, and for the commit as [`Client::commit`] does.
    ///
    /// The future may be dropped at any time, which releases the locks. If `body` has returned by
    /// then, the commit may still take effect, as a whole.
    ///
    /// # Errors
    ///
    /// - The errors of `body`. Nothing was changed.
    /// - The last error of a call in `body` other than [`ClientError::Aborted`], even if `body`
    ///   ignored it. Nothing was changed. [`Transaction::commit`] lists the exceptions.
    /// - [`ClientError::Deadline`]: the time limit passed. Retryable. Its field `outcome_unknown`
    ///   states whether the commit may have taken effect.
    /// - Those of [`Client::commit`], except for a failed condition. [`Transaction`] states the
    ///   limits on the size.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// let visits = client
    ///     .transact(async |tx| {
    ///         let before = tx.get_for_update("visits").await?;
    ///         let visits = before.map_or(0, |before| before.len()) + 1;
    ///         tx.put("visits", "*".repeat(visits))?;
    ///         Ok::<_, ClientError>(visits)
    ///     })
    ///     .await?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    ///
    /// Each try has a clone of `body`, which may borrow and consume variables, also in a spawned
    /// task. A body that changes variables outside of it needs [`Client::run`].
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// async fn rename(client: &Client, key: &str, name: &str) -> Result<(), ClientError> {
    ///     client.transact(async |tx| tx.put(key, name)).await
    /// }
    /// smol::spawn(async move { rename(&client, "users/7", "ann").await }).await?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn transact<T, E: From<ClientError>>(
        &self,
        body: impl AsyncFnOnce(&mut Transaction) -> Result<T, E> + Clone,
    ) -> Result<T, E> {
        self.transact_committed(body).await.map(|(value, _)| value)
    }

    /// Runs a transaction as [`Client::transact`] does, and also returns its commit, with the
    /// timestamp. There is no commit if `body` has neither read nor written anything.
    ///
    /// # Errors
    ///
    /// As for [`Client::transact`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// let put = async |tx: &mut Transaction| tx.put("key", "value");
    /// let ((), committed) = client.transact_committed(put).await?;
    /// assert_eq!(client.get("key").await?.unwrap().version_ts, committed.unwrap().commit_ts);
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn transact_committed<T, E: From<ClientError>>(
        &self,
        body: impl AsyncFnOnce(&mut Transaction) -> Result<T, E> + Clone,
    ) -> Result<(T, Option<Committed>), E> {
        // This can't call `run_committed`. The future of an `AsyncFnMut` requires that the closure
        // outlives the call, and the check for `Send` proves that only for `'static` closures.
        let mut tries = Tries::new(self.clone());
        loop {
            let mut transaction = tries.begin();
            let result = body.clone()(&mut transaction).await;
            if let Some(result) = tries.end(&mut transaction, result).await {
                return result;
            }
        }
    }

    /// Runs a transaction as [`Client::transact`] does, with a body that may change variables
    /// outside of it.
    ///
    /// In a task that may move between threads, `body` must own what it uses. Otherwise the
    /// compiler reports "implementation of `Send` is not general enough".
    ///
    /// # Errors
    ///
    /// As for [`Client::transact`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// let mut tries = 0;
    /// client.run(async |tx| { tries += 1; tx.put("key", "value") }).await?;
    /// assert_eq!(tries, 1);
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn run<T, E: From<ClientError>>(
        &self,
        body: impl AsyncFnMut(&mut Transaction) -> Result<T, E>,
    ) -> Result<T, E> {
        self.run_committed(body).await.map(|(value, _)| value)
    }

    /// Runs a transaction as [`Client::run`] does, and also returns its commit, as
    /// [`Client::transact_committed`] does.
    ///
    /// # Errors
    ///
    /// As for [`Client::transact`].
    pub async fn run_committed<T, E: From<ClientError>>(
        &self,
        mut body: impl AsyncFnMut(&mut Transaction) -> Result<T, E>,
    ) -> Result<(T, Option<Committed>), E> {
        let mut tries = Tries::new(self.clone());
        loop {
            let mut transaction = tries.begin();
            let result = body(&mut transaction).await;
            if let Some(result) = tries.end(&mut transaction, result).await {
                return result;
            }
        }
    }

    /// Begins a transaction that the caller ends, with [`Transaction::commit`] or
    /// [`Transaction::rollback`]. If it loses its locks, its calls fail with
    /// [`ClientError::Aborted`], and the caller must begin another one, preferably with
    /// [`Client::begin_with_priority`]. [`Client::transact`] does that.
    ///
    /// All calls of the transaction end by the client's time limit from now. The client renews its
    /// locks until then. Waits for nothing.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// let mut tx = client.begin();
    /// if tx.get("seats/2").await?.is_some() {
    ///     tx.rollback();
    /// } else {
    ///     tx.put("seats/2", "ann")?;
    ///     tx.commit().await?;
    /// }
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub fn begin(&self) -> Transaction {
        Tries::new(self.clone()).begin()
    }

    /// Commits writes under conditions that lie in several ranges. Boxed, or the future of every
    /// commit would have the size and the code of this one.
    pub(crate) fn commit_in_transaction<'a>(
        &'a self,
        commit: &'a Commit,
        kept: &'a [(Bytes, Option<Expiry>)],
        deadline: Instant,
    ) -> BoxFuture<'a, Result<Committed, ClientError>> {
        Box::pin(async move {
            let mut tries = Tries { deadline, ..Tries::new(self.clone()) };
            loop {
                let mut transaction = tries.begin();
                let mut result = transaction.write_if_all_hold(commit).await;
                for (key, otherwise) in kept {
                    if result.is_ok() {
                        result =
                            Box::pin(transaction.keep_expiry_or(key.clone(), *otherwise)).await;
                    }
                }
                if let Some(result) = tries.end(&mut transaction, result).await {
                    let ((), committed) = result?;
                    return Ok(committed.expect("the transaction has read something"));
                }
            }
        })
    }
}

/// The tries of a transaction.
#[derive(Debug)]
pub(crate) struct Tries {
    client: Client,
    deadline: Instant,
    /// The first try's start. It is the priority of all tries: older transactions win conflicts.
    start_ts: Option<Timestamp>,
    /// False after a commit that may have missed the end of a read lease.
    may_lease: bool,
    speculation: Speculation,
}

impl Tries {
    pub(crate) fn new(client: Client) -> Self {
        Self {
            deadline: client.deadline(),
            client,
            start_ts: None,
            may_lease: true,
            speculation: Speculation::Off,
        }
    }

    pub(crate) fn begin(&self) -> Transaction {
        let mut transaction = Transaction::new(self.client.clone(), self.deadline, self.start_ts);
        (transaction.may_lease, transaction.speculation) = (self.may_lease, self.speculation);
        transaction
    }

    /// Ends a try. Returns the result, or `None` if the transaction must run again. No pause is
    /// needed between tries: wound-wait makes a try wait for older transactions, and its age gives
    /// it precedence over younger ones in the end.
    pub(crate) async fn end<T, E: From<ClientError>>(
        &mut self,
        transaction: &mut Transaction,
        result: Result<T, E>,
    ) -> Option<Result<(T, Option<Committed>), E>> {
        let failed =
            transaction.failed.clone().filter(|it| !transaction.may_stem_from_speculation(it));
        match result {
            _ if transaction.is_aborted => {}
            Err(error) => match transaction.confirm_reads().await {
                Ok(()) => return Some(Err(error)),
                Err(ClientError::Aborted) => {}
                // The first failure is the cause: it may have used up the time.
                Err(later) => return Some(Err(failed.unwrap_or(later).into())),
            },
            Ok(value) => match transaction.commit_writes().await {
                Ok(committed) => return Some(Ok((value, committed))),
                Err(error) if error == ClientError::Aborted || is_time_used_up(&error) => {}
                Err(error) if transaction.may_stem_from_speculation(&error) => {
                    transaction.abort_speculation();
                }
                Err(error) => return Some(Err(error.into())),
            },
        }
        self.after_failed_try(transaction).err().map(|error| Err(error.into()))
    }

    /// Prepares the next try, after one that has lost its locks or used up the time.
    ///
    /// # Errors
    ///
    /// The reason why there is no next try.
    fn after_failed_try(&mut self, transaction: &Transaction) -> Result<(), ClientError> {
        let has_lost_locks = transaction.is_aborted || self.start_ts.is_some();
        (self.start_ts, self.may_lease) = (transaction.locks.start_ts, transaction.may_lease);
        if transaction.speculation == Speculation::Forbidden {
            self.speculation = Speculation::Forbidden;
        }
        if self.client.now() < self.deadline {
            self.client.count_rerun();
            return Ok(());
        }
        let reason = if has_lost_locks {
            "the transaction lost its locks, and had no time left to run again"
        } else {
            TIME_USED_UP
        };
        Err(ClientError::Deadline { after: self.client.timeout, reason, outcome_unknown: false })
    }
}

fn is_time_used_up(error: &ClientError) -> bool {
    matches!(error, ClientError::Deadline { reason: TIME_USED_UP, .. })
}
