//! The answers to the items of one call, as its requests end.

use std::collections::BTreeMap;

use palisade_wire::{Outcome, Rejection};

use crate::RouterError;

/// A [`Call::ReadMany`](crate::Call::ReadMany) whose requests have not all ended.
#[derive(Debug)]
pub(super) struct JoinedAnswers {
    /// The places of the items of each request that has not ended, by its id.
    pending: BTreeMap<u64, Vec<usize>>,
    /// The first error takes the place of the answers.
    answers: Result<Vec<Option<Outcome>>, RouterError>,
}

impl JoinedAnswers {
    pub(super) fn new(items: usize) -> Self {
        Self { pending: BTreeMap::new(), answers: Ok(vec![None; items]) }
    }

    /// Adds a request for the items at some places.
    pub(super) fn expect(&mut self, request_id: u64, places: Vec<usize>) {
        self.pending.insert(request_id, places);
    }

    pub(super) fn take_result(&mut self, request_id: u64, result: Result<Outcome, RouterError>) {
        let places = self.pending.remove(&request_id).expect("each request ends once");
        let Ok(answers) = &mut self.answers else { return };
        match result {
            Ok(Outcome::Many(own)) if own.len() == places.len() => {
                places.into_iter().zip(own).for_each(|(place, answer)| answers[place] = answer);
            }
            Ok(_) => self.answers = Err(RouterError::Rejected(Rejection::Unknown)),
            Err(error) => self.answers = Err(error),
        }
    }

    pub(super) fn is_complete(&self) -> bool {
        self.pending.is_empty()
    }

    pub(super) fn into_result(self) -> Result<Outcome, RouterError> {
        self.answers.map(Outcome::Many)
    }
}
