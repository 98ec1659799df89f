//! The signals that `palisade lock` passes on to its command.

use std::{ffi::c_int, future::pending, thread};

use palisade_server::stop_signals;
use signal_hook::{
    consts::{SIGINT, SIGQUIT, SIGUSR1, SIGUSR2},
    iterator::{SignalsInfo, exfiltrator::WithRawSiginfo},
};
use tokio::sync::mpsc;

use crate::{Failure, failed};

pub(super) fn forwarded_signals() -> impl Iterator<Item = c_int> {
    stop_signals().into_iter().chain([SIGUSR1, SIGUSR2])
}

pub(super) struct Caught {
    pub(super) number: c_int,
    /// True if a terminal has sent it to the whole process group, and so to the command too. Many
    /// programs take a second Ctrl-C as the order to skip their cleanup.
    pub(super) is_from_keyboard: bool,
}

/// The handlers of the [`forwarded_signals`].
pub(super) struct Forwarding(mpsc::Receiver<Caught>);

impl Forwarding {
    pub(super) fn catch() -> Result<Self, Failure> {
        let mut signals =
            SignalsInfo::<WithRawSiginfo>::new(forwarded_signals()).map_err(failed)?;
        let (sender, receiver) = mpsc::channel(1);
        let relay = move || {
            signals.forever().try_for_each(|signal| {
                // The code of a signal from a process is zero or negative.
                let (number, is_from_kernel) = (signal.si_signo, signal.si_code > 0);
                let is_from_keyboard = is_from_kernel && matches!(number, SIGINT | SIGQUIT);
                sender.blocking_send(Caught { number, is_from_keyboard })
            })
        };
        thread::Builder::new().name("signals".to_owned()).spawn(relay).map_err(failed)?;
        Ok(Self(receiver))
    }

    pub(super) async fn next(&mut self) -> Caught {
        match self.0.recv().await {
            Some(signal) => signal,
            None => pending().await,
        }
    }
}
