//! The errors of a program that uses a database.

use palisade_client::{ChangeFeedError, ClientError};
use thiserror::Error;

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
/// assert!(!visit("no address").unwrap_err().is_retryable());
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
        matches!(self, Self::Client(error) if error.is_outcome_unknown())
    }
}
