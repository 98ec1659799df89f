//! One request to each replica of a quorum, and the wait for enough answers.

use std::task::Poll;

use futures_lite::future::poll_fn;
use futures_util::future::BoxFuture;

use super::{
    document::Document,
    error::{Error, WriteOutcome},
    version_vector::ReplicaId,
};

pub(super) type Request = BoxFuture<'static, Result<Answer, Error>>;

pub(super) struct Answer {
    /// The id of the replica, for a write.
    pub(super) replica: Option<ReplicaId>,
    pub(super) document: Document,
}

/// Each list has the positions of its replicas in the quorum.
#[derive(Default)]
pub(super) struct Round {
    pub(super) pending: Vec<(usize, Request)>,
    /// In the order of their arrival. No two have the same id.
    pub(super) answers: Vec<(usize, Answer)>,
    pub(super) failures: Vec<(usize, Error)>,
}

impl Round {
    /// Waits for `needed` answers. Returns false as soon as too many requests have failed.
    pub(super) async fn wait_for(&mut self, needed: usize) -> bool {
        while self.answers.len() < needed {
            if self.answers.len() + self.pending.len() < needed {
                return false;
            }
            match self.next().await {
                (position, Ok(answer)) if self.has_counted(answer.replica) => {
                    self.failures.push((position, Error::SameReplica));
                }
                (position, Ok(answer)) => self.answers.push((position, answer)),
                (position, Err(error)) => self.failures.push((position, error)),
            }
        }
        true
    }

    /// Returns the merge of all answers.
    pub(super) fn merged(&self) -> Document {
        let mut merged = Document::default();
        self.answers.iter().for_each(|(_, answer)| merged.merge(&answer.document));
        merged
    }

    pub(super) fn into_error(self, needed: usize, outcome: WriteOutcome) -> Error {
        Error::NoQuorum { needed, outcome, failures: self.failures }
    }

    fn has_counted(&self, replica: Option<ReplicaId>) -> bool {
        replica.is_some() && self.answers.iter().any(|(_, answer)| answer.replica == replica)
    }

    async fn next(&mut self) -> (usize, Result<Answer, Error>) {
        let first_result = poll_fn(|context| {
            for at in 0..self.pending.len() {
                if let Poll::Ready(result) = self.pending[at].1.as_mut().poll(context) {
                    return Poll::Ready((self.pending.remove(at).0, result));
                }
            }
            Poll::Pending
        });
        first_result.await
    }
}
