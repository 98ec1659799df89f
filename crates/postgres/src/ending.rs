//! The decision to end a connection, which each of its waits observes.
//!
//! It wakes no task. The [supervisor](crate::supervisor) makes it in the connection's own task, and
//! polls the connection again.

use std::{cell::RefCell, future::poll_fn, task::Poll};

use palisade_sql::Error;

/// When a connection ends, from the later time to the earlier one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Urgency {
    /// Once it is outside of a transaction.
    WhenIdle,
    /// At its next wait, unless that is for a commit.
    Now,
}

#[derive(Debug, Default)]
pub(crate) struct Ending(RefCell<Option<(Urgency, Error)>>);

impl Ending {
    /// The first of the most urgent causes counts.
    pub(crate) fn decide(&self, urgency: Urgency, cause: Error) {
        if self.cause(urgency).is_none() {
            self.0.replace(Some((urgency, cause)));
        }
    }

    /// Returns the cause of an ending that is at least so urgent.
    pub(crate) fn cause(&self, least: Urgency) -> Option<Error> {
        let decided = self.0.borrow();
        decided.as_ref().filter(|(urgency, _)| *urgency >= least).map(|(_, cause)| cause.clone())
    }

    /// Waits for an ending that is at least so urgent.
    pub(crate) fn decided(&self, least: Urgency) -> impl Future<Output = Error> {
        poll_fn(move |_| self.cause(least).map_or(Poll::Pending, Poll::Ready))
    }
}
