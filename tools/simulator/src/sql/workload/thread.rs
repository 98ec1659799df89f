//! A thread of SQL, whose sessions share one [`Store`] as those of a listener do.

use std::{cell::RefCell, pin::pin, rc::Rc, sync::Arc};

use futures_util::future::select;
use palisade_client::Client;
use palisade_sql::{Admission, Code, Error, Session, Settings, Shared, Store};
use tokio::sync::Notify;

use super::state::Workload;
use crate::sql::host::{Machine, Process};

/// Clones share the store.
#[derive(Clone)]
pub(crate) struct Thread {
    pub(super) machine: Arc<Machine>,
    pub(super) client: Client,
    pub(super) workload: Rc<Workload>,
    shared: Shared,
    store: Rc<RefCell<Option<Rc<Store>>>>,
    store_replaced: Rc<Notify>,
}

impl Thread {
    pub(crate) fn new(process: &Process, shared: Shared, workload: &Rc<Workload>) -> Self {
        Self {
            machine: process.machine().clone(),
            client: process.client().clone(),
            workload: workload.clone(),
            shared,
            store: Rc::default(),
            store_replaced: Rc::default(),
        }
    }

    /// Keeps the busy advisory locks of each store that it has, and never ends.
    pub(crate) async fn keep_advisory_locks(self) {
        loop {
            let (store, replaced) = (self.store.borrow().clone(), self.store_replaced.notified());
            match store {
                Some(store) => _ = select(pin!(replaced), pin!(store.keep_advisory_locks())).await,
                None => replaced.await,
            }
        }
    }

    /// Returns true until the faults end.
    pub(super) fn has_time_left(&self) -> bool {
        self.machine.now_us() < self.workload.end_us
    }

    pub(super) async fn open_session(&self, id: u32, level: &str) -> Result<Session, Error> {
        let mut settings = Settings::new("ada");
        settings.set("default_transaction_isolation", level)?;
        Session::open(self.current_store().await?, "postgres", settings, Admission::unconnected(id))
            .await
    }

    /// Returns the store, and replaces it first if a restore has ended it.
    async fn current_store(&self) -> Result<Rc<Store>, Error> {
        let known = self.store.borrow().clone();
        if let Some(store) = known {
            match store.check_data().await {
                Err(error) if error.code == Code::AdminShutdown => {}
                checked => return checked.map(|()| store),
            }
        }
        let store =
            Store::connect(&self.client, self.shared.clone(), self.workload.planted).await?;
        self.store_replaced.notify_one();
        Ok(self.store.borrow_mut().insert(Rc::new(store)).clone())
    }
}
