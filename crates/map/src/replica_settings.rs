//! The numbers of replicas that administrators have set, for the cluster and for spans of keys.
//!
//! They are stored by key, so splits and recoveries need not carry them from range to range.

use std::{
    collections::BTreeMap,
    fmt,
    ops::Bound::{self, Excluded, Included, Unbounded},
};

use palisade_wire::Span;
use serde::{Deserialize, Serialize};

use crate::{
    ReplicaCount,
    descriptor::{keys_of, span_of},
};

/// One request of an administrator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplicaSetting {
    /// The number for all keys outside the spans that have their own.
    Cluster(ReplicaCount),
    /// The number for a span. It replaces earlier settings of these keys.
    Span {
        /// The first key.
        start: Vec<u8>,
        /// The first key after the span, or `None` for no end.
        end: Option<Vec<u8>>,
        /// `None` returns the span to the cluster's number.
        count: Option<ReplicaCount>,
    },
}

impl ReplicaSetting {
    /// Returns the setting of a span.
    pub fn of_span(span: &Span, count: Option<ReplicaCount>) -> Self {
        // No key lies below `[0]`, so no range can end there.
        let bound = |key: Vec<u8>| if key == [0] { Vec::new() } else { key };
        let (start, end) = keys_of(span);
        Self::Span { start: bound(start), end: end.map(bound), count }
    }

    /// Returns the number that is set, or `None` if a span returns to that of the cluster.
    pub fn count(&self) -> Option<ReplicaCount> {
        match *self {
            Self::Cluster(count) => Some(count),
            Self::Span { count, .. } => count,
        }
    }

    /// Returns the first key that it may affect, and the first one after these.
    pub fn keys(&self) -> (&[u8], Option<&[u8]>) {
        match self {
            Self::Cluster(_) => (&[], None),
            Self::Span { start, end, .. } => (start, end.as_deref()),
        }
    }
}

impl fmt::Display for ReplicaSetting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("replicas per range")?;
        if let Self::Span { start, end, .. } = self {
            write!(f, " from \"{}\"", start.escape_ascii())?;
            end.iter().try_for_each(|end| write!(f, " to \"{}\"", end.escape_ascii()))?;
        }
        match self.count() {
            Some(count) => write!(f, ": {count}"),
            None => f.write_str(": as in the cluster"),
        }
    }
}

/// The result of all requests so far.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaSettings {
    #[serde(with = "zero_if_unset")]
    cluster: Option<ReplicaCount>,
    /// The number from each key up to the next one, or `None` for that of the cluster. Each entry
    /// differs from the one before it.
    bounds: BTreeMap<Vec<u8>, Option<ReplicaCount>>,
}

impl ReplicaSettings {
    /// Returns the number for the keys outside all [spans](Self::spans), if one is set.
    pub fn cluster(&self) -> Option<ReplicaCount> {
        self.cluster
    }

    /// Returns the spans that have their own number, in the order of their keys.
    pub fn spans(&self) -> impl Iterator<Item = (Span, ReplicaCount)> {
        let ends = self.bounds.keys().skip(1).map(|end| Some(&end[..])).chain([None]);
        let all = self.bounds.iter().zip(ends);
        all.filter_map(|((start, count), end)| Some((span_of(start, end), (*count)?)))
    }

    /// Returns the highest number of the keys from `start` on and below `end`, or `None` if none
    /// of them has one. Beside keys with a number, the others count as the default.
    pub fn highest(&self, start: &[u8], end: Option<&[u8]>) -> Option<ReplicaCount> {
        let later = self.bounds.range::<[u8], _>((Excluded(start), Unbounded));
        let within = later.take_while(|(key, _)| end.is_none_or(|end| key[..] < *end));
        let own = within.map(|(_, count)| *count).chain([self.last_up_to(Included(start))]);
        own.map(|count| count.or(self.cluster)).reduce(|one, other| {
            let default = Some(ReplicaCount::DEFAULT);
            one.or(default).max(other.or(default))
        })?
    }

    /// Returns true if the keys below `key` have another setting than that key.
    pub fn changes_at(&self, key: &[u8]) -> bool {
        !key.is_empty() && self.bounds.contains_key(key)
    }

    /// Returns the bounds of an applied setting at which ranges must be split.
    pub(crate) fn bounds_of<'a>(
        &self,
        setting: &'a ReplicaSetting,
    ) -> impl Iterator<Item = &'a [u8]> {
        let (start, end) = setting.keys();
        [start].into_iter().chain(end).filter(|key| self.changes_at(key))
    }

    /// Applies a setting. That of an empty span changes nothing.
    pub fn set(&mut self, setting: &ReplicaSetting) {
        match setting {
            ReplicaSetting::Cluster(count) => self.cluster = Some(*count),
            ReplicaSetting::Span { start, end: Some(end), .. } if end <= start => {}
            ReplicaSetting::Span { start, end, count } => {
                let above = end.as_ref().map(|end| (end.clone(), self.last_up_to(Included(end))));
                self.bounds.retain(|key, _| key < start || end.as_ref().is_some_and(|it| key > it));
                if self.last_up_to(Excluded(start)) != *count {
                    self.bounds.insert(start.clone(), *count);
                }
                self.bounds.extend(above.filter(|(_, above)| above != count));
            }
        }
    }

    fn last_up_to(&self, key: Bound<&[u8]>) -> Option<ReplicaCount> {
        *self.bounds.range::<[u8], _>((Unbounded, key)).next_back()?.1
    }
}

/// Encodes an optional number in one byte.
mod zero_if_unset {
    use serde::{Deserialize, Deserializer, Serializer, de::Error};

    type Count = Option<super::ReplicaCount>;

    pub(crate) fn serialize<S: Serializer>(count: &Count, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_u8(count.map_or(0, u8::from))
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Count, D::Error> {
        let byte = u8::deserialize(from)?;
        (byte > 0).then(|| byte.try_into().map_err(Error::custom)).transpose()
    }
}
