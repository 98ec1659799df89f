//! Draws the calls of a seed, and their answers.

use bytes::Bytes;
use palisade_wire::{Arithmetic, Commit, Expected, Span};

use super::model::{Answer, Model, Moment};
use crate::parameters::stream;

const CALLS: usize = 400;

/// What the caller does. Reads are of the present unless they have a moment.
#[derive(Debug)]
pub(super) enum Call {
    Commit(Commit),
    Get { key: Bytes, at: Option<Moment> },
    Scan { span: Span, backward: bool, max_rows: u32, at: Option<Moment> },
    Watch { span: Span, max_rows: u32, after: Moment, up_to: Moment },
}

impl Call {
    /// Returns how far a read of the past goes back.
    pub(super) fn oldest_moment(&self) -> Option<Moment> {
        match self {
            Self::Commit(_) => None,
            Self::Get { at, .. } | Self::Scan { at, .. } => *at,
            Self::Watch { after, .. } => Some(*after),
        }
    }
}

/// What the calls of a seed are like.
struct Workload {
    random: fastrand::Rng,
    model: Model,
    keys: u32,
    value_bytes: usize,
    /// Shares in percent: of deletes among the writes, and of commits that delete a span.
    delete_percent: u32,
    span_percent: u32,
    /// True if most writes have a key above all earlier ones. `keys` then grows.
    appends: bool,
}

pub(super) fn draw_calls(seed: u64) -> Vec<(Call, Answer)> {
    let mut random = stream(seed, "calls");
    let (keys, value_bytes) = (4 << random.u32(0..8), 1 << random.u32(2..9));
    let (delete_percent, span_percent) = (random.u32(0..50), random.u32(0..3) * random.u32(0..8));
    let model = Model::default();
    let appends = stream(seed, "appends").u8(0..6) == 0;
    let mut workload =
        Workload { random, model, keys, value_bytes, delete_percent, span_percent, appends };
    (0..CALLS).map(|_| workload.call()).collect()
}

impl Workload {
    fn call(&mut self) -> (Call, Answer) {
        let now = self.model.now();
        let at = self.random.bool().then(|| self.random.usize(0..=now));
        let max_rows = 1 << self.random.u32(2..9);
        match self.random.u8(0..20) {
            0..12 => {
                let commit = self.commit();
                let answer = self.model.commit(&commit);
                (Call::Commit(commit), answer)
            }
            12..17 => {
                let key = self.key();
                let answer = Answer::Value(self.model.get(&key, at.unwrap_or(now)));
                (Call::Get { key, at }, answer)
            }
            17..19 => {
                let (span, backward) = (self.span(), self.random.bool());
                let mut rows = self.model.scan(&span, at.unwrap_or(now));
                if backward {
                    rows.reverse();
                }
                (Call::Scan { span, backward, max_rows, at }, Answer::Rows(rows))
            }
            _ => {
                let (span, after) = (self.span(), self.random.usize(0..=now));
                let up_to = self.random.usize(after..=now.min(after + 60));
                let answer = self.model.watch(&span, after, up_to);
                (Call::Watch { span, max_rows, after, up_to }, answer)
            }
        }
    }

    /// Returns a key of the first range. Some keys are prefixes of others.
    fn key(&mut self) -> Bytes {
        // A few keys are written much more often than the others.
        let keys = if self.random.u8(0..5) == 0 { 3 } else { self.keys };
        let number = self.random.u32(0..keys);
        self.key_of(number)
    }

    /// Returns the key of a write.
    fn written_key(&mut self) -> Bytes {
        if !self.appends || self.random.u8(0..100) == 0 {
            return self.key();
        }
        self.keys += self.random.u32(0..3);
        self.key_of(self.keys - 1)
    }

    fn key_of(&self, number: u32) -> Bytes {
        let suffix = if number.is_multiple_of(3) { "\0" } else { "" };
        let digits = if self.appends { 5 } else { 0 };
        format!("\x01{:0digits$}{suffix}", number / 2).into()
    }

    fn span(&mut self) -> Span {
        let (one, other) = (self.key(), self.key());
        match one.cmp(&other) {
            _ if self.random.u8(0..8) == 0 => {
                Span { begin: "\x01".into(), end: Some("\x02".into()) }
            }
            std::cmp::Ordering::Less => Span { begin: one, end: Some(other) },
            std::cmp::Ordering::Equal => Span::key(&one),
            std::cmp::Ordering::Greater => Span { begin: other, end: Some(one) },
        }
    }

    fn commit(&mut self) -> Commit {
        let mut commit = Commit::new();
        if self.random.u32(0..100) < self.span_percent {
            commit.add_deleted_span(self.span());
        }
        if self.random.u8(0..4) == 0 {
            // Most conditions hold.
            let key = self.key();
            let at = if self.random.u8(0..4) == 0 { 0 } else { self.model.now() };
            let value = self.model.get(&key, at).map(|(_, value)| Expected::Value(value));
            commit = commit.expect(key, value.unwrap_or(Expected::Absent));
        }
        for _ in 0..1 << self.random.u32(0..5) {
            let key = self.written_key();
            commit = match self.random.u32(0..100) {
                99 => commit.compute(key, Arithmetic::Add(1)),
                percent if percent < self.delete_percent => commit.delete(key),
                _ => commit
                    .put(key, vec![self.random.u8(..); self.random.usize(0..=self.value_bytes)]),
            };
        }
        commit
    }
}
