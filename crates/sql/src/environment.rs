//! The only source of time and randomness in this crate, so that the simulator can hand in its own.
#![expect(clippy::disallowed_methods, reason = "reads the machine's clocks for all other modules")]

use std::{
    pin::pin,
    sync::Arc,
    time::{Duration, Instant},
};

use futures_util::future::{Either, select};
use palisade_client::{Client, Simulation};
use palisade_sql_plan::settings::{Settings, WallClock};
use palisade_sql_values::{functions::forget_patterns, time::calendar::UNIX_EPOCH_US, work};

/// The clocks, timers and random numbers of a session. The default is those of the machine.
#[derive(Clone, Debug, Default)]
pub(crate) struct Environment(Option<Arc<dyn Simulation>>);

/// Returns the settings of a new session, with the clock of the machine.
pub fn default_settings(user: &str) -> Settings {
    let mut settings = Settings::new(user);
    settings.clock = Some(Arc::new(Environment::default()));
    settings
}

impl WallClock for Environment {
    fn timestamp_us(&self) -> i64 {
        Self::timestamp_us(self)
    }
}

impl Environment {
    /// Returns the environment in which a client runs.
    pub(crate) fn of(client: &Client) -> Self {
        Self(client.internal().simulation())
    }

    /// In a simulation, forgets the thread's earlier work, which would move the ends of slices.
    pub(crate) fn isolate_thread(&self) {
        if self.0.is_some() {
            work::begin_slice();
            forget_patterns();
        }
    }

    /// Returns the monotonic time.
    pub(crate) fn now(&self) -> Instant {
        self.0.as_ref().map_or_else(Instant::now, |simulation| simulation.now())
    }

    /// Returns the time of the wall clock, as a value of `timestamptz`.
    pub(crate) fn timestamp_us(&self) -> i64 {
        let now = match &self.0 {
            Some(simulation) => simulation.system_time().try_into().expect("it is near our time"),
            None => jiff::Timestamp::now(),
        };
        now.as_microsecond() + UNIX_EPOCH_US
    }

    /// Returns random bits. Those of the machine are fit for secrets.
    pub(crate) fn random_u64(&self) -> u64 {
        let Some(simulation) = &self.0 else { return rand::random() };
        let mut bytes = [0; 8];
        simulation.fill_random(&mut bytes);
        u64::from_le_bytes(bytes)
    }

    pub(crate) fn random_u128(&self) -> u128 {
        u128::from(self.random_u64()) << 64 | u128::from(self.random_u64())
    }

    /// Returns a number that is at least 0, and below 1.
    pub(crate) fn random_fraction(&self) -> f64 {
        let bits = self.random_u64() >> (u64::BITS - f64::MANTISSA_DIGITS);
        bits as f64 / (1_u64 << f64::MANTISSA_DIGITS) as f64
    }

    pub(crate) async fn sleep(&self, duration: Duration) {
        self.sleep_until(self.now() + duration).await;
    }

    /// Returns the result of some work, or `None` if the deadline comes first.
    pub(crate) async fn timeout_at<T>(
        &self,
        deadline: Instant,
        work: impl Future<Output = T>,
    ) -> Option<T> {
        match select(pin!(work), pin!(self.sleep_until(deadline))).await {
            Either::Left((result, _)) => Some(result),
            Either::Right(_) => None,
        }
    }

    pub(crate) async fn sleep_until(&self, end: Instant) {
        match &self.0 {
            Some(simulation) => simulation.sleep_until(end).await,
            None => tokio::time::sleep_until(end.into()).await,
        }
    }
}
