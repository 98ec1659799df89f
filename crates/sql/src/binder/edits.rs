//! The edits of a view's text that a [restatement](super::restatement) collects.

use std::{ops::Range, rc::Rc};

use crate::{catalog::Namespace, syntax::ast::Place};

/// A new text for some bytes of a definition.
#[derive(Clone)]
pub(crate) struct Edit {
    pub(crate) bytes: Range<usize>,
    pub(crate) text: String,
}

/// The edits of a view's text, by their purposes.
#[derive(Default)]
pub(crate) struct Edits {
    /// The present spellings of labels, of the names of relations in strings, and of times.
    pub(crate) literals: Vec<Edit>,
    /// The columns that each `*` has stood for, and the names of columns without their schemas.
    pub(crate) columns: Vec<Edit>,
    /// The columns that a primary key in `GROUP BY` determines, as further keys. A subquery in the
    /// place of the table needs them, because it has no primary key.
    pub(crate) groups: Vec<Edit>,
}

/// What the binder keeps while it finds the edits.
pub(super) struct Restatement {
    /// That of the statement which shows the text.
    pub(super) namespace: Namespace,
    pub(super) text: String,
    /// The strings in the text. Each is known by its address until it gets its type.
    pub(super) literals: Vec<(Rc<str>, Place)>,
    pub(super) edits: Edits,
}
