//! The signals at which a command removes its temporary nodes and data, and ends.

use std::{ffi::c_int, future::poll_fn, task::Poll};

use palisade_server::stop_signals;
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::{Failure, block_on, failed};

/// The handlers of Ctrl-C and of the other [`stop_signals`].
pub(crate) struct StopSignals(Vec<Signal>);

impl StopSignals {
    pub(crate) fn catch() -> Result<Self, Failure> {
        Self::of(stop_signals())
    }

    pub(crate) fn of(numbers: impl IntoIterator<Item = c_int>) -> Result<Self, Failure> {
        let handlers = numbers.into_iter().map(SignalKind::from_raw).map(signal);
        handlers.collect::<Result<_, _>>().map(Self).map_err(failed)
    }

    pub(crate) async fn wait(&mut self) {
        poll_fn(|cx| match self.0.iter_mut().any(|signal| signal.poll_recv(cx).is_ready()) {
            true => Poll::Ready(()),
            false => Poll::Pending,
        })
        .await;
    }
}

/// Runs a command until it ends, or drops it at one of the [`StopSignals`].
pub(crate) fn stoppable(command: impl Future<Output = Result<(), Failure>>) -> Result<(), Failure> {
    block_on(async {
        let mut signals = StopSignals::catch()?;
        tokio::select! {
            result = command => result,
            () = signals.wait() => Err(Failure::Interrupted),
        }
    })
}
