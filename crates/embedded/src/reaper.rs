//! The thread that deletes expired keys. It starts with the first record of an expiry or a lease.

use std::{
    io,
    thread::{self, JoinHandle},
    time::Duration,
};

use crossbeam::channel::{Receiver, RecvTimeoutError, Sender, bounded};
use futures_lite::future::block_on;
use palisade_client::{Client, ClientError};
use palisade_clock::Timestamp;
use palisade_router::Call;
use palisade_wire::RecordKey;
use parking_lot::Mutex;

/// How long an open waits for overdue keys to be deleted.
const OVERDUE_TIMEOUT: Duration = Duration::from_secs(3);

/// The first and the longest pause between two looks at a database without records.
const PAUSES: [Duration; 2] = [Duration::from_millis(1), Duration::from_secs(1)];

/// Runs the reaper of a database, until the database closes or stops.
pub(crate) struct ReaperThread {
    client: Client,
    opened_ts: Timestamp,
    /// With the channel that ends its pause.
    thread: Mutex<Option<(JoinHandle<()>, Sender<()>)>>,
}

impl ReaperThread {
    /// Starts nothing yet. The client must not keep the database open.
    pub(crate) fn new(client: Client, opened_ts: Timestamp) -> Self {
        Self { client, opened_ts, thread: Mutex::new(None) }
    }

    /// Starts the thread if the database has records, or if that can't be read now. Deletes the
    /// overdue keys first: a short-lived program would otherwise read them each time.
    pub(crate) fn start_for_stored(&self) -> io::Result<()> {
        let client = self.client.internal();
        match palisade_client::block_on(client.has_expiries()) {
            Ok(false) => return Ok(()),
            // If the database stops meanwhile, its first call reports that.
            Ok(true) => drop(block_on(client.reap_overdue(self.opened_ts, OVERDUE_TIMEOUT))),
            Err(_) => {}
        }
        self.start()
    }

    /// Starts or wakes the thread if a call writes a record.
    ///
    /// # Errors
    ///
    /// [`ClientError::NoResources`]. The call must not run then: its key would not expire.
    pub(crate) fn start_for(&self, call: &Call) -> Result<(), ClientError> {
        match call.unbound() {
            Call::Commit { commit, .. }
                if commit.writes.iter().any(|write| RecordKey::parse(&write.key).is_some()) =>
            {
                self.start().map_err(|error| ClientError::NoResources(error.to_string()))
            }
            _ => Ok(()),
        }
    }

    fn start(&self) -> io::Result<()> {
        let mut thread = self.thread.lock();
        if thread.is_none() {
            let (client, (waking, woken)) = (self.client.clone(), bounded(1));
            let opened_ts = self.opened_ts;
            let builder = thread::Builder::new().name("palisade-reaper".to_owned());
            *thread =
                Some((builder.spawn(move || drop(reap(&client, opened_ts, &woken)))?, waking));
        }
        // Fails if a wake-up is pending, or if the thread has ended.
        thread.iter().for_each(|(_, waking)| _ = waking.try_send(()));
        Ok(())
    }

    /// Returns the thread if it has started. It ends once the database is closed.
    pub(crate) fn take_thread(&mut self) -> Option<JoinHandle<()>> {
        self.thread.get_mut().take().map(|(thread, _)| thread)
    }
}

/// Runs the reaper while there are records, and looks for new ones in between. A wake-up precedes
/// its commit, so it only shortens the pauses.
fn reap(client: &Client, opened_ts: Timestamp, woken: &Receiver<()>) -> Result<(), ClientError> {
    let [mut pause, longest] = PAUSES;
    loop {
        // The client's own `block_on` would run the calls one after the other.
        if block_on(client.internal().needs_reaper())? {
            block_on(client.internal().reap(Some(opened_ts), drop))?;
        }
        pause = match woken.recv_timeout(pause) {
            Ok(()) => PAUSES[0],
            Err(RecvTimeoutError::Timeout) => longest.min(2 * pause),
            Err(RecvTimeoutError::Disconnected) => return Ok(()),
        };
    }
}
