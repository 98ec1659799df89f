//! The settings of a transaction, which differ from those that it leaves by `SET LOCAL`.

use std::rc::Rc;

use palisade_sql_plan::settings::Settings;
use palisade_sql_values::error::Result;

#[derive(Clone, Debug)]
pub(crate) struct ScopedSettings {
    pub(crate) present: Rc<Settings>,
    /// Those that a commit leaves.
    pub(crate) lasting: Rc<Settings>,
}

impl ScopedSettings {
    pub(crate) fn new(settings: Rc<Settings>) -> Self {
        Self { present: settings.clone(), lasting: settings }
    }

    pub(crate) fn set(&mut self, name: &str, value: &str, is_local: bool) -> Result<()> {
        let (was_read_only, level) = (self.present.is_read_only(), self.level());
        Rc::make_mut(&mut self.present).set(name, value)?;
        if Settings::is_of_transaction(name) {
            return Ok(());
        }
        if !is_local {
            // A value such as `-5 s` or `German` depends on the time, or on the former value.
            Rc::make_mut(&mut self.lasting).set(name, self.present.get(name)?.1)?;
        }
        self.keep_level(level)?;
        self.keep_read_only(was_read_only)
    }

    pub(crate) fn reset_all(&mut self, defaults: Rc<Settings>) -> Result<()> {
        let (was_read_only, level) = (self.present.is_read_only(), self.level());
        *self = Self::new(defaults);
        self.keep_level(level)?;
        self.keep_read_only(was_read_only)
    }

    fn level(&self) -> Option<String> {
        self.present.honoured_isolation().map(str::to_owned)
    }

    /// A new default does not change the isolation of a transaction that has begun.
    fn keep_level(&mut self, former: Option<String>) -> Result<()> {
        match former.filter(|level| self.present.honoured_isolation() != Some(level)) {
            Some(level) => Rc::make_mut(&mut self.present).set("transaction_isolation", &level),
            None => Ok(()),
        }
    }

    /// A new default applies to later transactions, and a mode that follows a savepoint ends with
    /// it.
    pub(crate) fn keep_read_only(&mut self, was_read_only: bool) -> Result<()> {
        if self.present.is_read_only() == was_read_only {
            return Ok(());
        }
        let value = if was_read_only { "on" } else { "off" };
        Rc::make_mut(&mut self.present).set("transaction_read_only", value)
    }
}
