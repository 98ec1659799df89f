//! The statements about a session and its transaction.

use futures_util::FutureExt;
use palisade_sql_plan::syntax::ast::{Control, Discarded};
use palisade_sql_values::error::Result;

use super::{
    block::until,
    paused::Stop,
    state::{Completion, Release, Session, Status},
};

const MAX_SAVEPOINTS: usize = 100_000;

impl Session {
    pub(super) async fn control(
        &mut self,
        tag: &str,
        control: &Control,
        is_last: bool,
        mut stop: Stop<'_>,
    ) -> Result<Completion> {
        let (mut done, is_in_block) = (Completion::of(tag), self.status != Status::Idle);
        match control {
            Control::Savepoint(_)
            | Control::Release(_)
            | Control::RollbackTo(_)
            | Control::End { is_chained: true, .. }
                if !is_in_block =>
            {
                fail!(NoTransaction, "{tag} can only be used in transaction blocks")
            }
            Control::Begin(modes) => {
                done.notices.extend(is_in_block.then(|| {
                    (error!(ActiveTransaction, "there is already a transaction in progress"), true)
                }));
                modes
                    .iter()
                    .try_for_each(|(name, value)| self.set(name, value.as_deref(), true))?;
                if self.contention.needs_turn() && self.is_between_transactions() {
                    // Boxed at once, so that the future of each statement stays small.
                    let (store, settings) = (&self.store, &self.settings.present);
                    let turn = Box::pin(self.contention.wait_for_turn(store, settings));
                    until(stop, turn.map(Ok)).await?;
                }
                self.begin();
            }
            Control::End { commits, is_chained } => {
                done.notices.extend(
                    (!is_in_block).then(|| {
                        (error!(NoTransaction, "there is no transaction in progress"), true)
                    }),
                );
                let ended = self.settings.present.clone();
                if *commits && self.status != Status::Failed {
                    self.commit(stop).await?;
                } else {
                    done.tag = Some("ROLLBACK".to_owned());
                    // The session keeps the values of `currval` that a paused statement has.
                    if self.paused.is_some() {
                        _ = Box::pin(self.end_paused(&mut stop)).await;
                    }
                    self.end(false);
                }
                if *is_chained {
                    for name in
                        ["transaction_isolation", "transaction_read_only", "transaction_deferrable"]
                    {
                        self.set(name, Some(ended.get(name)?.1), true)?;
                    }
                    self.begin();
                }
                done.release = Some(Release::Portal(None));
            }
            Control::Savepoint(_) if self.savepoints.len() >= MAX_SAVEPOINTS => {
                fail!(LimitExceeded, "a transaction may have {MAX_SAVEPOINTS} open savepoints")
            }
            Control::Savepoint(name) => {
                self.block().savepoint();
                self.savepoints.push((name.clone(), self.settings.clone()));
            }
            Control::Release(name) | Control::RollbackTo(name) => {
                let Some(depth) = self.savepoints.iter().rposition(|it| it.0 == *name) else {
                    fail!(UndefinedSavepoint, "savepoint \"{name}\" does not exist")
                };
                let rolls_back = matches!(control, Control::RollbackTo(_));
                self.cursors.unwind(depth, rolls_back);
                // It has begun after the last savepoint. A try that can't continue is replayed.
                if self.paused.is_some() {
                    _ = Box::pin(self.end_paused(&mut stop)).await;
                }
                if rolls_back {
                    let isolation = self.settings.present.isolation();
                    self.block().roll_back_to(depth, isolation);
                    (self.settings, self.status) =
                        (self.savepoints[depth].1.clone(), Status::InBlock);
                } else {
                    self.block().release_savepoint(depth);
                    self.settings
                        .keep_read_only(self.savepoints[depth].1.present.is_read_only())?;
                }
                self.savepoints.truncate(depth + usize::from(rolls_back));
            }
            Control::Set { settings, is_local } => {
                done.notices.extend((*is_local && !is_in_block && is_last).then(|| {
                    (
                        error!(NoTransaction, "SET LOCAL can only be used in transaction blocks"),
                        true,
                    )
                }));
                settings
                    .iter()
                    .try_for_each(|(name, value)| self.set(name, value.as_deref(), *is_local))?;
            }
            Control::ResetAll => self.settings.reset_all(self.defaults.clone())?,
            Control::Discard(discarded) => done.release = self.discard(*discarded)?,
            Control::Deallocate(Some(name)) if self.prepared.remove(name).is_some() => {}
            Control::Deallocate(name) => {
                self.prepared.retain(|_, _| name.is_some());
                done.release = Some(Release::Statement(name.clone()));
            }
            Control::Close(name) => {
                if !self.cursors.close(name.as_deref()) || name.is_none() {
                    done.release = Some(Release::Portal(name.clone()));
                }
            }
            Control::Nothing => {}
        }
        Ok(done)
    }

    fn discard(&mut self, discarded: Discarded) -> Result<Option<Release>> {
        match discarded {
            Discarded::All if !self.is_between_transactions() => {
                fail!(ActiveTransaction, "DISCARD ALL cannot run inside a transaction block")
            }
            Discarded::All => {
                self.settings.reset_all(self.defaults.clone())?;
                (self.cursors, self.prepared) = Default::default();
                self.values.locks.unlock(None);
                self.discard(Discarded::Sequences)?;
                return Ok(Some(Release::All));
            }
            Discarded::Sequences => (self.values.current, self.values.last) = Default::default(),
            // A plan is made again whenever it could differ, and no table is temporary.
            Discarded::Plans | Discarded::TemporaryTables => {}
        }
        Ok(None)
    }

    fn begin(&mut self) {
        self.block();
        self.status = Status::InBlock;
    }

    /// A setting without a value gets that of the login.
    pub(super) fn set(&mut self, name: &str, value: Option<&str>, is_local: bool) -> Result<()> {
        let value = value.unwrap_or_else(|| self.defaults.get(name).map_or("", |it| it.1));
        let has_queried = self.block.as_ref().is_some_and(|block| block.has_queried);
        if has_queried || !self.savepoints.is_empty() {
            self.settings.present.check_change_after_query(name, value)?;
        }
        self.settings.set(name, value, is_local)
    }
}
