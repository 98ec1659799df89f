//! Runs production's `Transaction` one call at a time.
//!
//! A transaction is a function of the results of its calls. So each step runs its body again from
//! the beginning: the recorded results answer the earlier calls, and the first other call is the
//! next one to send.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use bytes::Bytes;
use palisade_client::{
    BlockingClient, BlockingTransaction, Client, ClientError, ClientOptions, Command, InProcess,
};
use palisade_clock::Timestamp;
use palisade_router::{Call, ScanSpan};
use palisade_sync::Submission;
use palisade_wire::{Outcome, ReadKind};
use parking_lot::Mutex;

pub(crate) type CallResult = Result<Outcome, ClientError>;

#[derive(Debug, Default)]
struct Replay {
    results: Mutex<VecDeque<CallResult>>,
    next: Mutex<Option<Call>>,
}

/// Runs `body` with these results of its first calls. Returns its next call, or `None` if it has
/// ended without one. Its client has the read lease in `leased`, the answer about a key.
pub(crate) fn next_call(
    results: &[CallResult],
    leased: Option<(Bytes, &Outcome)>,
    body: impl FnOnce(BlockingTransaction) -> Result<(), ClientError>,
) -> Option<Call> {
    let replay = Arc::new(Replay::default());
    replay.results.lock().extend(results.iter().cloned());
    // The router keeps the time limits, in virtual time.
    let options = ClientOptions { timeout: Duration::from_hours(24), ..ClientOptions::default() };
    let client = Client::in_process(replay.clone(), Arc::default(), options);
    let client = client.expect("the machine has entropy");
    if let Some((key, answer)) = leased {
        client.internal().add_read_lease(&key, answer);
    }
    let ended = body(BlockingClient::from(client).begin());
    let is_expected = matches!(ended, Ok(()) | Err(ClientError::Closed | ClientError::Aborted));
    assert!(is_expected, "a transaction fails with {ended:?} after {results:?}");
    replay.next.lock().take()
}

impl InProcess for Replay {
    fn get(&self, _: &[u8], _: ReadKind, _: bool) -> Option<Outcome> {
        None
    }

    fn page(&self, _: &ScanSpan, _: ReadKind, _: bool) -> Option<Outcome> {
        None
    }

    fn keep_versions(&self, _: Timestamp) {}

    fn call(&self, command: Command) -> CallResult {
        self.results.lock().pop_front().unwrap_or_else(|| {
            self.next.lock().get_or_insert(command.call);
            Err(ClientError::Closed)
        })
    }

    fn submit(&self, command: Command) -> Submission<CallResult> {
        Submission::ready(self.call(command))
    }

    fn close(&self) -> Result<(), ClientError> {
        Ok(())
    }
}
