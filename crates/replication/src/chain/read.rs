//! Reads at every member: CRAQ (Terrace and Freedman, USENIX ATC'09).
//!
//! The problem: if the tail alone serves the reads, the other members are idle while it is busy.
//!
//! Every member holds all committed entries, but learns late that they are committed. So a key is
//! *dirty* at a member while an entry writes it that is not known to be committed there. The owner
//! of the state knows the keys, and reads a clean one at once ([`Chain::read_clean`]). For a dirty
//! one, the member asks the tail for its commit index, and reads once it has applied the entries up
//! to that. All reads of a turn share one question.
//!
//! A read is answered only under the member's lease (see `lease`), which also covers the answer of
//! the tail: no later epoch has taken effect, so no other tail has committed anything.

use std::collections::VecDeque;

use super::{Body, Chain, Message};
use crate::{After, Context, Effects, Protocol, Refusal};

/// The reads that wait for an answer of the tail.
#[derive(Debug, Default)]
pub(super) struct Questions {
    /// Number of the last question that was sent.
    last: u64,
    /// The reads, each with the number of the first question that was sent after it began.
    reads: VecDeque<(u64, u64)>,
}

impl Questions {
    pub(super) fn is_empty(&self) -> bool {
        self.reads.is_empty()
    }
}

impl Chain {
    /// Requests a read at the head, which knows all writes that it has ordered. `token` is returned
    /// as by [`Protocol::read`].
    ///
    /// # Errors
    ///
    /// [`Refusal::NotServing`] if this member does not order writes; retryable.
    pub fn read_at_head(&mut self, token: u64) -> Result<(), Refusal> {
        if !self.orders_writes() {
            return Err(Refusal::NotServing { hint: self.hint() });
        }
        self.queue_read(token);
        Ok(())
    }

    /// Requests a read that no entry concerns which is not known to be committed here. Any member
    /// serves it. `token` is returned as by [`Protocol::read`].
    ///
    /// # Errors
    ///
    /// [`Refusal::NotServing`] if this replica serves no reads; retryable.
    pub fn read_clean(&mut self, token: u64) -> Result<(), Refusal> {
        if self.is_learner() || !self.is_ready() || self.may_be_succeeded() {
            return Err(Refusal::NotServing { hint: self.hint() });
        }
        self.queue_read(token);
        Ok(())
    }

    /// Requests a read for which the tail must be asked.
    pub(super) fn read_dirty(&mut self, token: u64) {
        self.questions.reads.push_back((self.questions.last + 1, token));
    }

    /// Asks the tail if reads have begun since the last question.
    pub(super) fn ask_tail(&mut self, effects: &mut Effects<Message>) {
        if self.questions.reads.back().is_some_and(|(number, _)| *number > self.questions.last) {
            self.questions.last += 1;
            self.send_question(effects);
        }
    }

    fn send_question(&self, effects: &mut Effects<Message>) {
        if let Some(tail) = self.tail() {
            let body = Body::AskCommit { session: self.session, number: self.questions.last };
            effects.send(tail, self.message(body), After::Nothing);
        }
    }

    /// Repeats the last question, which may have been lost. Refuses the reads if this member has
    /// lost its lease: the client must go elsewhere.
    pub(super) fn tick_questions(&mut self, cx: Context<'_>, effects: &mut Effects<Message>) {
        if !self.questions.is_empty() && self.is_leased(cx) {
            self.send_question(effects);
        } else {
            self.refuse_questions(effects);
        }
    }

    pub(super) fn refuse_questions(&mut self, effects: &mut Effects<Message>) {
        effects.refused_reads.extend(self.questions.reads.drain(..).map(|(_, token)| token));
    }

    /// Lets the reads continue that began before a question of this number was sent.
    pub(super) fn answered(&mut self, number: u64, index: u64, effects: &mut Effects<Message>) {
        self.commit_to(index.max(self.commit_index), effects);
        if let Some(downstream) = &mut self.downstream {
            // What is committed is durable at every member.
            downstream.held_index = index.max(downstream.held_index);
        }
        while let Some((_, token)) = self.questions.reads.pop_front_if(|(of, _)| *of <= number) {
            self.queue_read(token);
        }
    }
}
