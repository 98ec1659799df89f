//! The errors of a program that uses a database.

use palisade_client::{ChangeFeedError, ClientError, ErrorKind};
use thiserror::Error;

#[cfg(feature = "backup")]
use crate::backup::{BackupError, FeedFileError};
#[cfg(feature = "mergeable")]
use crate::mergeable;
#[cfg(feature = "recipes")]
use crate::recipes::RecipeError;

/// Why a database cannot be opened, or why a call has failed: the errors of calls convert to it.
///
/// # Examples
///
/// ```
/// fn visit(address: &str) -> Result<(), palisade::Error> {
///     let db = palisade::open_blocking(address)?;
///     db.put("visited", "yes")?;
///     Ok(())
/// }
/// assert_eq!(visit("no address").unwrap_err().kind(), palisade::ErrorKind::InvalidInput);
/// ```
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum Error {
    /// The address has no known form. Not retryable.
    #[error(
        "{address:?} is not a database address: use mem:, file:DIRECTORY or \
         palisade://HOST:PORT,HOST:PORT"
    )]
    Address {
        /// The address.
        address: String,
    },
    /// The program was built without the feature for this kind of database. Not retryable.
    #[error("{address:?} needs the feature {feature:?} of the crate palisade")]
    Feature {
        /// The address.
        address: String,
        /// The feature that is missing.
        feature: &'static str,
    },
    /// None of the nodes' names can be resolved. Retryable.
    #[error("the address of a node, {name:?}, cannot be resolved: {source}")]
    Name {
        /// The name, with its port.
        name: String,
        /// The resolver's error.
        #[source]
        source: std::io::Error,
    },
    /// A database in this process cannot be opened. Retryable if another process has the directory
    /// open, once that process has ended.
    #[cfg(feature = "embedded")]
    #[error(transparent)]
    Embedded(#[from] palisade_embedded::OpenError),
    /// The cluster cannot be reached, the client cannot start, or a call has failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// A change feed can't be created or read. Not retryable: its errors of the client convert to
    /// [`Error::Client`].
    #[error(transparent)]
    ChangeFeed(ChangeFeedError),
    /// A recipe has failed. A failed call of its client converts to [`Error::Client`] instead.
    #[cfg(feature = "recipes")]
    #[error(transparent)]
    Recipe(RecipeError),
    /// A backup or a restore has failed. A failed call converts to [`Error::Client`] instead.
    #[cfg(feature = "backup")]
    #[error(transparent)]
    Backup(BackupError),
    /// A feed file can't be written or applied. A failed call converts to [`Error::Client`]
    /// instead.
    #[cfg(feature = "backup")]
    #[error(transparent)]
    FeedFile(FeedFileError),
    /// Mergeable data can't be used. A failed call converts to [`Error::Client`] instead.
    #[cfg(feature = "mergeable")]
    #[error(transparent)]
    Mergeable(mergeable::Error),
}

#[cfg(feature = "backup")]
impl From<BackupError> for Error {
    fn from(error: BackupError) -> Self {
        match error {
            BackupError::Client(error) => Self::Client(error),
            other => Self::Backup(other),
        }
    }
}

#[cfg(feature = "backup")]
impl From<FeedFileError> for Error {
    fn from(error: FeedFileError) -> Self {
        match error {
            FeedFileError::Feed(error) => error.into(),
            FeedFileError::Backup(error) => error.into(),
            other => Self::FeedFile(other),
        }
    }
}

#[cfg(feature = "mergeable")]
impl From<mergeable::Error> for Error {
    fn from(error: mergeable::Error) -> Self {
        match error {
            mergeable::Error::Client(error) => Self::Client(error),
            other => Self::Mergeable(other),
        }
    }
}

impl From<ChangeFeedError> for Error {
    fn from(error: ChangeFeedError) -> Self {
        match error {
            ChangeFeedError::Client(error) => Self::Client(error),
            other => Self::ChangeFeed(other),
        }
    }
}

#[cfg(feature = "recipes")]
impl From<RecipeError> for Error {
    fn from(error: RecipeError) -> Self {
        match error {
            RecipeError::Client(error) => Self::Client(error),
            other => Self::Recipe(other),
        }
    }
}

impl Error {
    /// Returns the kind of the error. See [`ErrorKind`] for an example.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Address { .. } | Self::Feature { .. } => ErrorKind::InvalidInput,
            Self::Name { .. } => ErrorKind::Unavailable,
            Self::Client(error) => error.kind(),
            Self::ChangeFeed(error) => error.kind(),
            #[cfg(feature = "embedded")]
            Self::Embedded(error) => error.kind(),
            #[cfg(feature = "recipes")]
            Self::Recipe(error) => error.kind(),
            #[cfg(feature = "backup")]
            Self::Backup(error) => error.kind(),
            #[cfg(feature = "backup")]
            Self::FeedFile(error) => error.kind(),
            #[cfg(feature = "mergeable")]
            Self::Mergeable(error) => error.kind(),
        }
    }

    /// Returns true if the same call may succeed later. For a change, check
    /// [`Error::is_outcome_unknown`] first.
    ///
    /// # Examples
    ///
    /// ```
    /// let error = palisade::Error::from(palisade::ClientError::Aborted);
    /// assert!(error.is_retryable() && !error.is_outcome_unknown());
    /// ```
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::Address { .. } | Self::Feature { .. } | Self::ChangeFeed(_) => false,
            Self::Name { .. } => true,
            #[cfg(feature = "embedded")]
            Self::Embedded(error) => error.is_retryable(),
            Self::Client(error) => error.is_retryable(),
            #[cfg(feature = "recipes")]
            Self::Recipe(error) => error.is_retryable(),
            #[cfg(feature = "backup")]
            Self::Backup(_) | Self::FeedFile(_) => self.kind() == ErrorKind::Unavailable,
            #[cfg(feature = "mergeable")]
            Self::Mergeable(error) => error.is_retryable(),
        }
    }

    /// Returns true if a change may have taken effect despite the error.
    ///
    /// # Examples
    ///
    /// ```
    /// let error = palisade::Error::from(palisade::ClientError::Closed);
    /// assert!(error.is_outcome_unknown());
    /// ```
    pub fn is_outcome_unknown(&self) -> bool {
        self.kind() == ErrorKind::UnknownOutcome
    }
}
