//! Carries a request of a recovery to a shard, and its survey back. Both grow with the range map.
//!
//! ```text
//! caller   request 0    request 1 (last)    next: 1            next: 2
//! shard          done                survey 0       survey 1           survey 2 (last)
//! ```
//!
//! A shard keeps one exchange. It rejects the rest of one that another has interrupted.

use std::collections::VecDeque;

use bytes::Bytes;
use palisade_wire::{Operation, Outcome, Rejection, WireError, decode_cold};
use serde::{Deserialize, Serialize};

use super::{
    chunks::{Assembly, Chunk},
    messages::{RecoveryRequest, Survey},
};

/// The payload of [`Operation::Recover`].
#[derive(Debug, Serialize, Deserialize)]
enum Message {
    Request(Chunk),
    NextOfSurvey { checksum: u32, number: usize },
}

/// The caller's side of an exchange. It has no I/O: the driver sends [`RecoveryCall::operation`],
/// and passes the outcome to [`RecoveryCall::receive`], until that returns the survey.
#[derive(Debug)]
pub struct RecoveryCall {
    /// The chunks of the request that are not acknowledged. The last one is never removed.
    request: VecDeque<Chunk>,
    survey: Assembly,
}

impl RecoveryCall {
    /// Begins an exchange.
    pub fn new(request: &RecoveryRequest) -> Self {
        Self { request: Chunk::cut(&request.to_bytes()).into(), survey: Assembly::default() }
    }

    /// Returns the operation to send next.
    pub fn operation(&self) -> Operation {
        let message = match self.survey.chunks().last() {
            Some(last) => {
                Message::NextOfSurvey { checksum: last.checksum, number: last.number + 1 }
            }
            None => Message::Request(self.request[0].clone()),
        };
        Operation::Recover(postcard::to_stdvec(&message).expect("a message always encodes").into())
    }

    /// Takes in the outcome of the last operation. Returns the survey once it is complete.
    ///
    /// # Errors
    ///
    /// [`WireError`] if the outcome does not continue the exchange, as a rejection does not.
    pub fn receive(&mut self, outcome: &Outcome) -> Result<Option<Survey>, WireError> {
        match (outcome, self.request[0].is_last) {
            (Outcome::ControlDone, false) => {
                self.request.pop_front();
                Ok(None)
            }
            (Outcome::Survey(chunk), true) => {
                let survey = self.survey.add(Chunk::from_bytes(chunk)?)?;
                survey.as_deref().map(Survey::from_bytes).transpose()
            }
            _ => Err(WireError::Invalid("an answer does not fit the request of a recovery")),
        }
    }
}

/// The shard's side of an exchange.
#[derive(Debug, Default)]
pub struct RecoveryResponder {
    request: Assembly,
    /// The chunks of the last survey that are not sent yet.
    survey: VecDeque<Chunk>,
}

/// What a shard does with an operation of a recovery.
#[derive(Debug)]
pub enum RecoveryStep {
    /// It replies with this outcome.
    Reply(Outcome),
    /// It carries out this encoded request, and replies with [`RecoveryResponder::respond`].
    CarryOut(Bytes),
}

impl RecoveryResponder {
    /// Takes in the payload of an [`Operation::Recover`].
    ///
    /// # Errors
    ///
    /// - [`Rejection::InvalidChange`] if it can't be decoded. Not retryable.
    /// - [`Rejection::Overloaded`] if it does not continue the present exchange. Retryable with a
    ///   new one.
    pub fn receive(&mut self, payload: &[u8]) -> Result<RecoveryStep, Rejection> {
        match decode_cold(payload).map_err(|_| Rejection::InvalidChange)? {
            Message::Request(chunk) => {
                let request = self.request.add(chunk).map_err(|_| Rejection::Overloaded)?;
                Ok(request
                    .map_or(RecoveryStep::Reply(Outcome::ControlDone), RecoveryStep::CarryOut))
            }
            Message::NextOfSurvey { checksum, number } => match self.survey.front() {
                Some(next) if (next.checksum, next.number) == (checksum, number) => {
                    Ok(RecoveryStep::Reply(self.next_of_survey()))
                }
                _ => Err(Rejection::Overloaded),
            },
        }
    }

    /// Returns the first chunk of a survey, and keeps the others for the caller.
    pub fn respond(&mut self, survey: &Survey) -> Outcome {
        self.survey = Chunk::cut(&survey.to_bytes()).into();
        self.next_of_survey()
    }

    fn next_of_survey(&mut self) -> Outcome {
        Outcome::Survey(self.survey.pop_front().expect("a chunk is left").to_bytes())
    }
}

#[cfg(test)]
mod tests {
    use palisade_map::{Bootstrap, MAX_RANGES};
    use palisade_wire::{MAX_FRAME_BYTES, MAX_KEY_BYTES, NodeId};

    use super::*;
    use crate::recovery::chunks::CHUNK_BYTES;

    /// Sends a map to a shard, which returns it in its survey.
    fn exchange_map(ranges: usize, key_bytes: usize) {
        let key = |number: usize| [&vec![b'k'; key_bytes - 8][..], &number.to_be_bytes()].concat();
        let shape = Bootstrap { nodes: vec![NodeId(0)], shards: 1, ranges_per_mode: 0, only: None };
        let map = shape.cut_at(&(1..ranges).map(key).collect::<Vec<_>>(), None, |_| 0);
        let mut call = RecoveryCall::new(&RecoveryRequest::Resume {
            map: map.clone(),
            policy: Default::default(),
        });
        assert!(call.request.len() * CHUNK_BYTES > MAX_FRAME_BYTES);
        let mut responder = RecoveryResponder::default();
        loop {
            let Operation::Recover(payload) = call.operation() else { panic!("no recovery") };
            let outcome = match responder.receive(&payload).unwrap() {
                RecoveryStep::Reply(outcome) => outcome,
                RecoveryStep::CarryOut(request) => responder.respond(&survey_after(&request)),
            };
            assert!(payload.len() < MAX_FRAME_BYTES / 2);
            assert!(!matches!(&outcome, Outcome::Survey(it) if it.len() > MAX_FRAME_BYTES / 2));
            if let Some(survey) = call.receive(&outcome).unwrap() {
                assert!(survey.map == map);
                assert_eq!(responder.receive(&payload).unwrap_err(), Rejection::Overloaded);
                return;
            }
        }
    }

    fn survey_after(request: &[u8]) -> Survey {
        let Ok(RecoveryRequest::Resume { map, .. }) = RecoveryRequest::from_bytes(request) else {
            panic!("another request has arrived");
        };
        Survey {
            at: map.ranges()[0].members[0],
            cluster_version: 20,
            is_admitted: true,
            heard: Vec::new(),
            fenced: Vec::new(),
            is_recovering: false,
            map,
            policy: None,
            replicas: Vec::new(),
        }
    }

    #[test]
    fn request_and_survey_may_exceed_a_frame() {
        exchange_map(520, MAX_KEY_BYTES);
    }

    #[test]
    #[ignore = "nightly"]
    fn map_with_the_most_ranges_is_exchanged() {
        exchange_map(MAX_RANGES, 256);
    }
}
