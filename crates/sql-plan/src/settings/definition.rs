//! The declaration of a setting.

use super::values::Values;

#[derive(Clone, Copy, Debug)]
pub(super) struct Definition {
    pub(super) name: &'static str,
    /// It is spelled as `SHOW` gives it.
    pub(super) default: &'static str,
    pub(super) values: Values,
    pub(super) effect: Effect,
    /// The protocol tells the client of each change.
    pub(super) is_reported: bool,
}

/// What a change of a setting does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// What it does in PostgreSQL.
    Works,
    /// It works, and lasts until the transaction ends. The default is the value of this setting.
    OfTransaction(&'static str),
    /// Only the default is supported, and these values, which mean the same here.
    OnlyDefault(&'static [&'static str]),
    /// Nothing: it only tunes PostgreSQL.
    Ignored,
    /// It is refused.
    Fixed,
}

impl Effect {
    /// Returns the sentence that `pg_settings` shows.
    pub(crate) fn description(self) -> &'static str {
        match self {
            Self::Works => "A session can change it.",
            Self::OfTransaction(_) => "A change lasts until the transaction ends.",
            Self::OnlyDefault(_) => "Only its default is supported.",
            Self::Ignored => "It tunes PostgreSQL, and has no effect in Palisade.",
            Self::Fixed => "It can't be changed.",
        }
    }
}

impl Definition {
    pub(super) const fn new(
        name: &'static str,
        default: &'static str,
        values: Values,
        effect: Effect,
    ) -> Self {
        Self { name, default, values, effect, is_reported: false }
    }

    pub(super) const fn reported(self) -> Self {
        Self { is_reported: true, ..self }
    }
}
