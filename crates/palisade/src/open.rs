//! Opens any kind of database by its address.

use futures_lite::future::block_on;
use palisade_client::{BlockingClient, Client, ClientOptions};

#[cfg(feature = "remote")]
use crate::remote;
use crate::{DatabaseBuilder, Error};

/// Opens a database by its address:
///
/// - `mem:` is new and empty, and is lost when its last client is dropped.
/// - `file:DIRECTORY` is stored in a directory, which must be empty or missing for a new database.
///   One process at a time can open it. The log is read in the calling thread.
/// - `palisade://HOST:PORT,HOST:PORT` is a cluster. At least one of the nodes must answer within 10
///   seconds. One forwarded port or a load balancer is enough. Names are resolved first in the
///   calling thread, and again in the background for each reconnection.
///
/// A database in this process:
///
/// - It has one range and one shard, unless `DatabaseBuilder::shards` or
///   `split_keys` asks for more. Without a directory, all data is in memory.
/// - With a directory, a commit waits for a sync. A blocking call may run that sync for other
///   callers, and can then exceed its time limit.
/// - [`DatabaseBuilder`] takes the options of its storage. Rows beyond
///   `memory_limit_bytes` are read from disk. Writes fail with `StateTooLarge` soon after the data
///   has reached its limit there.
/// - After a failed sync it stops, and calls fail with
///   [`ClientError::Stopped`](crate::ClientError::Stopped).
/// - It closes by [`Client::close`], or when the last clone of its client is dropped, together with
///   the client's snapshots, scans and transactions.
///
/// # Errors
///
/// No data was changed.
///
/// - [`Error::Address`]: the address has no known form. Not retryable.
/// - [`Error::Feature`]: the program was built without this kind of database. Not retryable.
/// - [`Error::Name`]: the name of a node cannot be resolved. Retryable.
/// - `Error::Embedded`: the directory or its log cannot be used. Retryable if another process
///   has the directory open, once that process has ended.
/// - [`Error::Client`]: the cluster does not answer (retryable), or the client cannot start
///   (not retryable).
///
/// # Examples
///
/// ```
/// # futures_lite::future::block_on(async {
/// use palisade::ClientError;
///
/// let db = palisade::open("mem:").await?;
/// db.put("visits", "1").await?;
/// let visits = db
///     .transact(async |tx| {
///         let before = tx.get_for_update("visits").await?;
///         tx.put("visits", "2")?;
///         Ok::<_, ClientError>(before)
///     })
///     .await?;
/// assert_eq!(visits.as_deref(), Some(&b"1"[..]));
/// # Ok::<(), palisade::Error>(()) }).unwrap();
/// ```
pub async fn open(address: &str) -> Result<Client, Error> {
    DatabaseBuilder::new().open(address).await
}

/// Opens a database like [`open`], with options for its calls.
#[deprecated = "use `DatabaseBuilder`"]
#[doc(hidden)]
pub async fn open_with(address: &str, options: ClientOptions) -> Result<Client, Error> {
    DatabaseBuilder::from(options).open(address).await
}

/// Opens a database like [`open`], for calls that block the calling thread.
///
/// # Errors
///
/// As for [`open`].
///
/// # Examples
///
/// ```
/// let db = palisade::open_blocking("mem:")?;
/// db.put("key", "value")?;
/// assert_eq!(db.get("key")?.unwrap().value, "value");
/// # Ok::<(), palisade::Error>(())
/// ```
pub fn open_blocking(address: &str) -> Result<BlockingClient, Error> {
    DatabaseBuilder::new().open_blocking(address)
}

/// Opens a database like [`open_blocking`], with options for its calls.
#[deprecated = "use `DatabaseBuilder`"]
#[doc(hidden)]
pub fn open_blocking_with(address: &str, options: ClientOptions) -> Result<BlockingClient, Error> {
    DatabaseBuilder::from(options).open_blocking(address)
}

impl DatabaseBuilder {
    /// Opens a database by its address, like [`open`].
    ///
    /// # Errors
    ///
    /// As for [`open`].
    ///
    /// # Examples
    ///
    /// ```
    /// # futures_lite::future::block_on(async {
    /// let builder = palisade::DatabaseBuilder::new().timeout(std::time::Duration::from_secs(3));
    /// let db = builder.open("mem:").await?;
    /// assert_eq!(db.get("key").await?, None);
    /// # Ok::<(), palisade::Error>(()) }).unwrap();
    /// ```
    pub async fn open(&self, address: &str) -> Result<Client, Error> {
        if address == "mem:" {
            #[cfg(feature = "embedded")]
            return self.open_memory();
        } else if let Some(directory) = address.strip_prefix("file:").filter(|it| !it.is_empty()) {
            #[cfg(feature = "embedded")]
            return self.open_directory(directory);
            #[cfg(not(feature = "embedded"))]
            let _ = directory;
        } else if let Some(nodes) = address.strip_prefix("palisade://") {
            #[cfg(feature = "remote")]
            return remote::connect(nodes, address, &self.client).await;
            #[cfg(not(feature = "remote"))]
            let _ = nodes;
        } else {
            return Err(Error::Address { address: address.to_owned() });
        }
        #[allow(unreachable_code, reason = "with all features, each branch returns")]
        {
            let is_remote = address.starts_with("palisade://");
            let feature = if is_remote { "remote" } else { "embedded" };
            Err(Error::Feature { address: address.to_owned(), feature })
        }
    }

    /// Opens a database by its address, like [`open_blocking`].
    ///
    /// # Errors
    ///
    /// As for [`open`].
    ///
    /// # Examples
    ///
    /// ```
    /// let db = palisade::DatabaseBuilder::new().open_blocking("mem:")?;
    /// assert_eq!(db.get("key")?, None);
    /// # Ok::<(), palisade::Error>(())
    /// ```
    pub fn open_blocking(&self, address: &str) -> Result<BlockingClient, Error> {
        Ok(block_on(self.open(address))?.into())
    }
}
