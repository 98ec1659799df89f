//! Savepoints, which revert a part of a transaction's writes.

use palisade_wire::TxnId;

use super::Transaction;
use crate::ClientError;

/// A state of a transaction's writes; see [`Transaction::savepoint`]. Dropping it has no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use = "a savepoint costs memory until it is released"]
pub struct Savepoint {
    owner: TxnId,
    number: u64,
}

impl Transaction {
    /// Marks the present state of the writes. Takes constant time, and sends nothing.
    ///
    /// Savepoints nest to any depth. While there is one, the transaction keeps each replaced write
    /// in memory.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// # let mut tx = client.begin();
    /// let savepoint = tx.savepoint();
    /// tx.put("key", "value")?;
    /// tx.rollback_to(savepoint)?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub fn savepoint(&mut self) -> Savepoint {
        Savepoint { owner: self.locks.owner, number: self.writes.savepoint() }
    }

    /// Reverts the writes since a savepoint. The savepoint stays valid, and later ones end. Takes
    /// time in proportion to the reverted writes.
    ///
    /// All locks stay, because the caller may act on the values that it has read. A transaction
    /// that has lost its locks or failed in a call still does not commit.
    ///
    /// # Errors
    ///
    /// [`ClientError::InvalidSavepoint`]: the savepoint has ended, or belongs to another
    /// transaction or try. The transaction may continue. Not retryable.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// # let mut tx = client.begin();
    /// let savepoint = tx.savepoint();
    /// tx.put("key", "value")?;
    /// tx.rollback_to(savepoint)?;
    /// assert_eq!(tx.get("key").await?, None);
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub fn rollback_to(&mut self, savepoint: Savepoint) -> Result<(), ClientError> {
        self.depth_of(savepoint).map(|depth| self.writes.roll_back_to(depth))
    }

    /// Ends a savepoint and all later ones. Their writes stay.
    ///
    /// # Errors
    ///
    /// As for [`Transaction::rollback_to`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// # let mut tx = client.begin();
    /// let savepoint = tx.savepoint();
    /// tx.put("key", "value")?;
    /// tx.release_savepoint(savepoint)?;
    /// assert!(tx.rollback_to(savepoint).is_err());
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub fn release_savepoint(&mut self, savepoint: Savepoint) -> Result<(), ClientError> {
        self.depth_of(savepoint).map(|depth| self.writes.release(depth))
    }

    fn depth_of(&self, Savepoint { owner, number }: Savepoint) -> Result<usize, ClientError> {
        let depth = self.writes.depth_of(number).filter(|_| owner == self.locks.owner);
        depth.ok_or(ClientError::InvalidSavepoint)
    }
}
