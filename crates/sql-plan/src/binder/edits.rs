//! The edits of a view's text that a [restatement](super::restatement) collects.

use std::{collections::BTreeSet, ops::Range, rc::Rc};

use crate::{
    catalog::{Mention, Namespace},
    expr::Slot,
    syntax::ast::Place,
};

/// A new text for some bytes of a definition.
#[derive(Clone)]
pub struct Edit {
    /// The bytes that are replaced.
    pub bytes: Range<usize>,
    /// What takes their place.
    pub text: String,
}

/// The edits of a view's text, by their purposes.
#[derive(Default)]
pub struct Edits {
    /// The names of relations and types. Those that release 4 has stored are incomplete.
    pub mentions: Vec<Mention>,
    /// The present spellings of labels, of the names of relations in strings, and of times.
    pub literals: Vec<Edit>,
    /// The columns that each `*` has stood for, and the names of columns without their schemas.
    pub columns: Vec<Edit>,
    /// The columns that a primary key in `GROUP BY` determines, as further keys. A dump creates
    /// the view before that primary key, and a subquery in the place of the table has none.
    pub groups: Vec<Edit>,
}

/// What the binder keeps while it finds the edits.
pub(super) struct Restatement {
    /// That of the statement which shows the text.
    pub(super) namespace: Namespace,
    pub(super) text: String,
    /// The strings in the text. Each is known by its address until it gets its type.
    pub(super) literals: Vec<(Rc<str>, Place)>,
    /// The further keys whose type has no equality. They are grouped as text, and cast back.
    pub(super) grouped_as_text: BTreeSet<Slot>,
    pub(super) edits: Edits,
}
