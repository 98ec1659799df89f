//! The public form of an error.

use std::{fmt, io};

use palisade_sql_values::error::Field;

/// The failure of a statement or of a conversion.
#[derive(Clone, Debug, thiserror::Error)]
pub struct Error(pub(super) crate::Error);

impl Error {
    /// Returns the code that PostgreSQL gives it, such as `23505` for a duplicate key.
    ///
    /// After `40001`, run the transaction again. Only after `40003` may it have committed.
    pub fn sqlstate(&self) -> &str {
        self.0.code.as_str()
    }

    #[expect(clippy::needless_pass_by_value, reason = "it is the argument of `map_err`")]
    pub(super) fn of_system(cause: io::Error) -> Self {
        Self(error!(InsufficientResources, "cannot get a thread or a stack: {cause}"))
    }

    pub(super) fn after_panic() -> Self {
        Self(error!(CompletionUnknown, "the connection has ended in a panic"))
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.message)?;
        let mut details = self.0.fields.iter().filter(|it| it.0 == Field::Detail);
        details.try_for_each(|(_, text)| write!(f, ": {text}"))
    }
}
