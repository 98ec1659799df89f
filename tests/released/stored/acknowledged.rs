//! The commits that a release has acknowledged, and the rows that follow from them.
//!
//! Each fixture lists them in `acknowledged.txt`. Keys and values are in hexadecimal digits.
//!
//! | line | meaning |
//! | --- | --- |
//! | `put KEY UNIT TIMES` | a write of a value that repeats `UNIT` |
//! | `delete KEY`, `delete-span BEGIN END` | a delete |
//! | `commit TIMESTAMP` | the writes above were acknowledged with this timestamp |
//! | `in-flight` | the writes above were sent, and not acknowledged |
//! | `readable TIMESTAMP` | the fixture holds the state at this timestamp |

use std::{
    collections::BTreeMap,
    fs, mem,
    ops::{Range, RangeBounds},
    path::Path,
};

use palisade::{Bytes, Timestamp, Versioned};

pub(super) type Rows = BTreeMap<Bytes, Versioned>;

#[derive(Clone)]
pub(super) enum Write {
    Put(Bytes, Bytes),
    Delete(Bytes),
    DeleteSpan(Range<Bytes>),
}

#[derive(Default)]
pub(super) struct Acknowledged {
    /// Of two commits with the same key, the later one stands last.
    pub(super) commits: Vec<(Timestamp, Vec<Write>)>,
    /// The writes of a commit whose outcome is unknown.
    pub(super) in_flight: Vec<Write>,
    pub(super) readable: Vec<Timestamp>,
}

impl Acknowledged {
    pub(super) fn read(fixture: &Path) -> Self {
        let bytes = |digits: &str| Bytes::from(hex::decode(digits).unwrap());
        let timestamp = |bits: &str| Timestamp::from_bits(bits.parse().unwrap());
        let (mut all, mut writes) = (Self::default(), Vec::new());
        for line in fs::read_to_string(fixture.join("acknowledged.txt")).unwrap().lines() {
            match line.split(' ').collect::<Vec<_>>()[..] {
                ["put", key, unit, times] => {
                    let value = bytes(unit).repeat(times.parse().unwrap());
                    writes.push(Write::Put(bytes(key), value.into()));
                }
                ["delete", key] => writes.push(Write::Delete(bytes(key))),
                ["delete-span", begin, end] => {
                    writes.push(Write::DeleteSpan(bytes(begin)..bytes(end)));
                }
                ["commit", bits] => all.commits.push((timestamp(bits), mem::take(&mut writes))),
                ["in-flight"] => all.in_flight = mem::take(&mut writes),
                ["readable", bits] => all.readable.push(timestamp(bits)),
                _ => panic!("unknown line: {line}"),
            }
        }
        assert!(!all.commits.is_empty() && !all.readable.is_empty() && writes.is_empty());
        all
    }

    pub(super) fn last_ts(&self) -> Timestamp {
        self.commits.iter().map(|(ts, _)| *ts).max().unwrap()
    }

    /// Returns the rows at a timestamp.
    pub(super) fn rows_at(&self, at_ts: Timestamp) -> Rows {
        let mut rows = Rows::new();
        for (version_ts, write) in self.writes(..=at_ts) {
            match write {
                Write::Put(key, value) => {
                    rows.insert(key.clone(), Versioned { value: value.clone(), version_ts });
                }
                Write::Delete(key) => drop(rows.remove(key)),
                Write::DeleteSpan(span) => rows.retain(|key, _| !span.contains(key)),
            }
        }
        rows
    }

    /// Returns true if a span with this key was deleted within a period.
    pub(super) fn deletes_span_with(
        &self,
        key: &Bytes,
        period: impl RangeBounds<Timestamp>,
    ) -> bool {
        let mut writes = self.writes(period);
        writes.any(|(_, write)| matches!(write, Write::DeleteSpan(span) if span.contains(key)))
    }

    /// Returns the writes of a period, each with the timestamp of its commit.
    pub(super) fn writes(
        &self,
        period: impl RangeBounds<Timestamp>,
    ) -> impl Iterator<Item = (Timestamp, &Write)> {
        let commits = self.commits.iter().filter(move |(ts, _)| period.contains(ts));
        commits.flat_map(|(ts, writes)| writes.iter().map(|write| (*ts, write)))
    }
}
