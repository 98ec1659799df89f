//! A store that keeps every version in memory.

use std::collections::BTreeMap;

use bytes::Bytes;
use palisade_wire::{Commit, Expected, NewValue, Span};

/// The state after this many commits. Their timestamps differ between schedules.
pub(super) type Moment = usize;

/// The keys that a commit wrote, each with its value or `None` for a delete.
type Written = BTreeMap<Bytes, Option<Bytes>>;

/// What a watch returns.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Change {
    Put(Bytes, Bytes),
    Delete(Bytes),
    DeleteSpan(Bytes, Option<Bytes>),
}

/// Sorts changes, and joins the adjacent spans of a commit: pages may cut a span into pieces.
pub(super) fn sort_and_join(changes: &mut Vec<(Moment, Change)>) {
    changes.sort();
    changes.dedup_by(|(next_moment, next), (moment, change)| match (change, next) {
        (Change::DeleteSpan(_, end), Change::DeleteSpan(next_begin, next_end))
            if moment == next_moment && end.as_ref() == Some(next_begin) =>
        {
            *end = next_end.take();
            true
        }
        _ => false,
    });
}

/// The answer to a call.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Answer {
    Committed,
    /// A condition did not hold, or a value could not be computed.
    Refused,
    Value(Option<(Moment, Bytes)>),
    Rows(Vec<(Bytes, Moment, Bytes)>),
    /// Both are sorted. A watch may leave out the delete of a key that had no value.
    Changes {
        required: Vec<(Moment, Change)>,
        optional: Vec<(Moment, Change)>,
    },
}

impl Answer {
    /// Returns true if `found` is a right answer where this one is expected.
    pub(super) fn accepts(&self, found: &Self) -> bool {
        match (self, found) {
            (Self::Changes { required, optional }, Self::Changes { required: found, .. }) => {
                found.iter().filter(|change| optional.binary_search(change).is_err()).eq(required)
            }
            _ => self == found,
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Model {
    versions: BTreeMap<Bytes, Vec<(Moment, Option<Bytes>)>>,
    /// The keys that each commit wrote, and the spans that it deleted.
    commits: Vec<(Written, Vec<Span>)>,
}

impl Model {
    pub(super) fn now(&self) -> Moment {
        self.commits.len()
    }

    pub(super) fn get(&self, key: &Bytes, at: Moment) -> Option<(Moment, Bytes)> {
        let versions = self.versions.get(key)?;
        let (moment, value) = versions.iter().rfind(|(moment, _)| *moment <= at)?;
        Some((*moment, value.clone()?))
    }

    pub(super) fn scan(&self, span: &Span, at: Moment) -> Vec<(Bytes, Moment, Bytes)> {
        let keys = self.versions.range::<[u8], _>(span.bounds()).map(|(key, _)| key);
        let row =
            |key: &Bytes| self.get(key, at).map(|(moment, value)| (key.clone(), moment, value));
        keys.filter_map(row).collect()
    }

    pub(super) fn commit(&mut self, commit: &Commit) -> Answer {
        let (now, spans) = (self.now(), commit.deleted_spans());
        let value_of = |key: &Bytes| self.get(key, now).map(|(_, value)| value);
        let holds = commit.conditions.iter().all(|condition| match &condition.expected {
            Expected::Absent => value_of(&condition.key).is_none(),
            Expected::Value(value) => value_of(&condition.key).as_ref() == Some(value),
            Expected::Version(_) | Expected::StaysAtLeast(_) => unreachable!("no call draws them"),
        });
        if !holds {
            return Answer::Refused;
        }
        let mut written = Written::new();
        for write in &commit.writes {
            let value = match &write.value {
                NewValue::Computed(change) => {
                    let is_deleted = spans.iter().any(|span| span.holds(&write.key));
                    let stored = || value_of(&write.key).filter(|_| !is_deleted);
                    let before = written.get(&write.key).cloned().unwrap_or_else(stored);
                    let Some(value) = change.new_value(before.as_deref()) else {
                        return Answer::Refused;
                    };
                    Some(value)
                }
                value => value.clone().stored(),
            };
            written.insert(write.key.clone(), value);
        }
        for span in spans {
            let deleted = self.versions.range_mut::<[u8], _>(span.bounds());
            deleted.for_each(|(_, versions)| versions.push((now + 1, None)));
        }
        for (key, value) in &written {
            self.versions.entry(key.clone()).or_default().push((now + 1, value.clone()));
        }
        self.commits.push((written, spans.to_vec()));
        Answer::Committed
    }

    pub(super) fn watch(&self, watched: &Span, after: Moment, up_to: Moment) -> Answer {
        let (mut required, mut optional) = (Vec::new(), Vec::new());
        for (moment, (written, spans)) in (after + 1..).zip(&self.commits[after..up_to]) {
            for (key, value) in written.range::<[u8], _>(watched.bounds()) {
                let change = match value {
                    Some(value) => Change::Put(key.clone(), value.clone()),
                    None => Change::Delete(key.clone()),
                };
                let is_change = value.is_some() || self.get(key, moment - 1).is_some();
                if is_change { &mut required } else { &mut optional }.push((moment, change));
            }
            let within =
                spans.iter().filter_map(|it| it.within(&watched.begin, watched.end.as_deref()));
            required.extend(within.map(|span| (moment, Change::DeleteSpan(span.begin, span.end))));
        }
        sort_and_join(&mut required);
        optional.sort();
        Answer::Changes { required, optional }
    }
}
