//! A key-value workload on any database.

use std::{sync::Arc, time::Instant};

use crate::{
    bank::Audit,
    chooser::{Chooser, Sequences},
    driver::{Measured, Moment, Scenario, Schedule, drive},
    error::{Cause, LoadError},
    mix::Mix,
    store::Database,
    store_session::StoreSession,
};

/// A load with one [`Store`](crate::Store) for each client.
#[derive(Debug)]
pub struct StoreLoad<D> {
    /// The database, after [`fill`](crate::fill).
    pub database: Arc<D>,
    /// The operations and their rows.
    pub mix: Mix,
}

impl<D: Database> StoreLoad<D> {
    /// Runs the load like [`drive`]. Totals the balances before and after it, if it changes any.
    ///
    /// # Errors
    ///
    /// Returns [`LoadError::NeedsPalisade`] for a workload with other calls than those of a store,
    /// and otherwise the errors of [`drive`].
    pub async fn run(
        self,
        schedule: &Schedule,
        on: impl AsyncFn(Moment),
    ) -> Result<Measured, LoadError> {
        let Self { database, mix } = self;
        if !mix.workload.runs_on_any_store() {
            return Err(LoadError::NeedsPalisade(mix.workload.name()));
        }
        let mut audit = Audit::of(&mix);
        if let Some(audit) = &mut audit {
            audit.check_at_rest(&*database).await;
        }
        let clients = Clients { database: database.clone(), shared: Sequences::new(mix, 1).into() };
        let mut measured = drive(Arc::new(clients), schedule, Instant::now(), on).await?;
        if let Some(audit) = &mut audit {
            audit.check_at_rest(&*database).await;
        }
        measured.audit = audit;
        Ok(measured)
    }
}

struct Clients<D> {
    database: Arc<D>,
    shared: Arc<Sequences>,
}

impl<D: Database> Scenario for Clients<D> {
    type Local = Option<Box<dyn Fn() -> D::Store>>;
    type Session = StoreSession<D::Store>;

    async fn connect(&self) -> Result<Self::Local, Cause> {
        if self.shared.mix.tuning.own_connections {
            Ok(None)
        } else {
            self.database.connect_shared().await
        }
    }

    async fn session(&self, share: &Self::Local, client: u32) -> Result<Self::Session, Cause> {
        let chooser = Chooser::new(self.shared.clone(), client);
        let store = match share {
            Some(share) => share(),
            None => self.database.connect().await?,
        };
        Ok(StoreSession::new(store, chooser))
    }

    fn ranges(&self) -> usize {
        self.shared.mix.keys.ranges()
    }
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeMap, ops::Range, time::Duration};

    use bytes::Bytes;
    use parking_lot::Mutex;

    use super::*;
    use crate::{Buckets, Keys, Stop, Store, Tuning, Workload, fill};

    #[derive(Clone)]
    struct Map {
        rows: Arc<Mutex<BTreeMap<Bytes, Bytes>>>,
        loses_second_write: bool,
    }

    impl Database for Map {
        type Store = Self;

        async fn connect(&self) -> Result<Self, Cause> {
            Ok(self.clone())
        }
    }

    impl Store for Map {
        async fn get(&mut self, key: Bytes) -> Result<Option<Bytes>, Cause> {
            Ok(self.rows.lock().get(&key).cloned())
        }

        async fn put_many(&mut self, rows: Vec<(Bytes, Bytes)>) -> Result<(), Cause> {
            self.rows.lock().extend(rows);
            Ok(())
        }

        async fn scan(&mut self, span: Range<Bytes>, limit: u32) -> Result<usize, Cause> {
            Ok(self.rows.lock().range(span).take(limit as usize).count())
        }

        async fn update(
            &mut self,
            keys: &[Bytes],
            change: impl Fn(&[Option<Bytes>]) -> Vec<(Bytes, Bytes)>,
            _: &mut u32,
        ) -> Result<(), Cause> {
            let mut rows = self.rows.lock();
            let values: Vec<_> = keys.iter().map(|key| rows.get(key).cloned()).collect();
            let mut writes = change(&values);
            if self.loses_second_write {
                writes.remove(1);
            }
            rows.extend(writes);
            Ok(())
        }
    }

    #[tokio::test]
    async fn audit_detects_a_store_that_loses_part_of_a_transaction() {
        let schedule =
            Schedule { operations: Some(50), duration: Duration::MAX, ..Schedule::default() };
        for workload in [Workload::Bank, Workload::Tpcb] {
            for loses_second_write in [false, true] {
                let keys = Keys::in_buckets(Buckets::USER, 3, 500).unwrap();
                let mix =
                    Mix { workload, tuning: Tuning::default(), keys, value_bytes: 8, seed: 1 };
                let database = Arc::new(Map { rows: Arc::default(), loses_second_write });
                fill(&*database, &mix, &Stop::default(), |_| {}).await.unwrap();
                assert_eq!(database.rows.lock().len(), 500);
                let measured = StoreLoad { database, mix }.run(&schedule, async |_| {}).await;
                let audit = measured.unwrap().audit.unwrap();
                assert_eq!(audit.violation.is_some(), loses_second_write, "{audit:?}");
            }
        }
    }
}
