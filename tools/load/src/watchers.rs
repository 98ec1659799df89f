//! Watches beside a load, and the time from the call of a put to the arrival of its event.
//!
//! The number in each value is the time of its put, so the writers keep no table of their puts.

use std::{
    cell::{Cell, RefCell},
    time::Instant,
};

use futures_util::future::{join_all, try_join_all};
use palisade_client::{Client, ClientError, DataChange, Prefix, Watch};

use crate::{
    driver::{Kind, Measured, nanos},
    error::LoadError,
    keys::Keys,
    value,
};

/// The watches of a load. Watch `n` has the keys of range `n % ranges`.
pub(crate) struct Watchers {
    watches: Cell<Vec<Watch>>,
    count: u32,
    start: Instant,
    is_measuring: Cell<bool>,
    deliveries: RefCell<Kind>,
    first_error: RefCell<Option<ClientError>>,
}

impl Watchers {
    pub(crate) async fn begin(
        client: &Client,
        keys: &Keys,
        count: u32,
        start: Instant,
    ) -> Result<Self, LoadError> {
        let prefixes = keys.key_prefixes().into_iter().cycle().take(count as usize);
        let watches = try_join_all(prefixes.map(|prefix| client.watch(Prefix(prefix)))).await;
        Ok(Self {
            watches: watches.map_err(LoadError::Watch)?.into(),
            count,
            start,
            is_measuring: Cell::new(false),
            deliveries: Kind { name: "watch", ..Kind::default() }.into(),
            first_error: RefCell::default(),
        })
    }

    pub(crate) fn set_measuring(&self, is_measuring: bool) {
        self.is_measuring.set(is_measuring);
    }

    /// Receives events until each watch has failed for good.
    pub(crate) async fn follow(&self) {
        join_all(self.watches.take().into_iter().map(|watch| self.follow_one(watch))).await;
    }

    async fn follow_one(&self, mut watch: Watch) {
        let mut is_live = true;
        while is_live {
            match watch.next_changes().await {
                Ok(events) if self.is_measuring.get() => {
                    let now_ns = nanos(self.start.elapsed());
                    events.iter().for_each(|event| self.record(&event.change, now_ns));
                }
                Ok(_) => {}
                Err(error) => {
                    is_live = error.is_retryable();
                    self.deliveries.borrow_mut().errors += 1;
                    self.first_error.borrow_mut().get_or_insert(error);
                }
            }
            // A watch of a busy embedded database never waits, and this thread keeps the time.
            tokio::task::yield_now().await;
        }
    }

    fn record(&self, change: &DataChange, now_ns: u64) {
        if let DataChange::Put { value, .. } = change {
            let latency_ns = now_ns.saturating_sub(value::number(value));
            self.deliveries.borrow_mut().latencies.record(latency_ns);
        }
    }

    pub(crate) fn finish(self, measured: &mut Measured) {
        measured.watches = (self.count > 0).then(|| self.deliveries.take());
        if let Some(error) = self.first_error.take() {
            measured.first_error.get_or_insert(format!("watch: {error}"));
        }
    }
}
