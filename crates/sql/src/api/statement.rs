//! The name by which a program refers to a plan.

use std::sync::Arc;

/// The text of a statement. Each connection that runs it keeps its plan while a clone exists.
#[derive(Clone, Debug)]
pub struct Statement(pub(super) Arc<str>);

impl<T: AsRef<str> + ?Sized> From<&T> for Statement {
    fn from(text: &T) -> Self {
        Self(text.as_ref().into())
    }
}

impl From<&Self> for Statement {
    fn from(statement: &Self) -> Self {
        statement.clone()
    }
}
