//! What the functions of a statement read and change beside the keys of its transaction.

use std::{cell::Cell, collections::BTreeMap, rc::Rc, sync::Arc};

use palisade_sql_plan::{
    catalog::{Body, Object, Oid, Sequence},
    system::Listing,
};
use palisade_sql_values::{error::Result, functions::Effect, types::Value};

use super::recorded::Recorded;
use crate::{
    activity::Activity,
    planning::KeyPlans,
    scoped_settings::ScopedSettings,
    store::{AdvisoryLocks, Transaction, Waiter},
};

/// The part of a session that no rollback changes.
#[derive(Clone, Debug, Default)]
pub(crate) struct SessionValues {
    pub(crate) activity: Arc<Activity>,
    /// The result of `currval` for each sequence.
    pub(crate) current: BTreeMap<Oid, i64>,
    /// The sequence of `lastval`.
    pub(crate) last: Option<Oid>,
    /// A replay does not set these back.
    pub(crate) locks: Rc<AdvisoryLocks>,
    pub(crate) listing: Rc<Listing>,
    pub(crate) key_plans: Rc<KeyPlans>,
    /// The memory of its statement, together with the statements that that one runs.
    pub(crate) memory_bytes: Rc<Cell<usize>>,
}

impl SessionValues {
    pub(crate) fn process_id(&self) -> u32 {
        self.activity.admission.process_id
    }

    pub(crate) fn waiter(&self) -> Waiter {
        Waiter::new(self.process_id(), self.locks.clone())
    }

    pub(crate) fn show_advisory_locks(&self) {
        self.activity.show_advisory_locks(self.locks.names());
    }
}

/// A call of `set_config`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SettingChange {
    pub(crate) name: String,
    pub(crate) value: String,
    pub(crate) is_local: bool,
}

/// The settings during one try of a statement. The session gets them if that succeeds, so no change
/// can fail after a commit.
pub(crate) struct StatementSettings {
    pub(crate) scoped: ScopedSettings,
    /// The last one of each name and scope.
    pub(crate) changes: Vec<SettingChange>,
}

impl StatementSettings {
    pub(crate) fn new(scoped: ScopedSettings) -> Self {
        Self { scoped, changes: Vec::new() }
    }

    pub(super) fn get<'a>(&'a self, name: &'a str) -> Result<&'a str> {
        self.scoped.present.get(name).map(|(_, value)| value)
    }

    pub(super) fn change(&mut self, change: SettingChange) -> Result<()> {
        self.scoped.present.check_change_after_query(&change.name, &change.value)?;
        self.scoped.set(&change.name, &change.value, change.is_local)?;
        self.changes.retain(|old| old.name != change.name || old.is_local != change.is_local);
        self.changes.push(change);
        Ok(())
    }
}

/// The effects of one try of a statement.
pub(crate) struct Effects<'a> {
    pub(crate) recorded: &'a mut Recorded,
    pub(crate) session: &'a mut SessionValues,
    pub(crate) settings: &'a mut StatementSettings,
}

impl Effects<'_> {
    /// Returns those of a statement that this one runs.
    pub(crate) fn nested(&mut self) -> Effects<'_> {
        Effects { recorded: self.recorded, session: self.session, settings: self.settings }
    }

    /// Returns the next result of an earlier try, or computes and records one.
    pub(super) fn once(
        &mut self,
        key: (Effect, i128),
        compute: impl Future<Output = Result<Value>>,
    ) -> impl Future<Output = Result<Value>> {
        self.recorded.once(key, compute)
    }

    pub(crate) async fn new_id(&mut self, transaction: &Transaction) -> Result<Oid> {
        let id = self
            .once((Effect::NextValue, 0), async {
                Ok(transaction.store.new_id(transaction.catalog.keys).await?.into())
            })
            .await?;
        Ok(id.int() as Oid)
    }

    /// Gives a sequence a new counter, so that the numbers which others have reserved do not count.
    /// The old one stays: a transaction with an older snapshot may still draw from it.
    pub(crate) async fn restart(
        &mut self,
        transaction: &mut Transaction,
        object: &Object,
        (value, is_called): (i64, bool),
    ) -> Result<()> {
        let (old, counter) =
            (object.sequence().expect("it is a sequence"), self.new_id(transaction).await?);
        let first = i128::from(value) + i128::from(is_called) * i128::from(old.increment);
        transaction
            .put_object(Object {
                body: Body::Sequence(Sequence { counter, first, is_called, ..old }),
                ..object.clone()
            })
            .await
    }
}
