//! Evaluates the conditions and the arithmetic of a commit.

use std::collections::BTreeMap;

use bytes::{BufMut, Bytes, BytesMut};
use palisade_clock::Timestamp;

use crate::{Commit, Condition, Decode, Encode, Expected, NewValue, Reader, WireError, Write};

/// The result of a commit's conditions and arithmetic, for some stored rows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Evaluation {
    /// The commit can take effect, with this integer for each of its computed writes.
    Holds(Vec<i64>),
    /// The index of the first false condition. The writes are counted after the conditions: one
    /// whose integer can't be computed fails in the same way.
    Fails(u16),
    /// A row that it depends on can't be read.
    Unknown,
}

impl Evaluation {
    /// The evaluation of a commit that computes nothing, and whose conditions hold.
    pub const PLAIN: Self = Self::Holds(Vec::new());

    /// Evaluates a commit. `stored` returns the version and the value of a key, if it can be read.
    ///
    /// # Panics
    ///
    /// If the commit has more parts than a `u16` counts.
    pub fn of<'a>(
        commit: &Commit,
        stored: impl Fn(&[u8]) -> Option<(Timestamp, Option<&'a [u8]>)>,
    ) -> Self {
        let fails = |at| Self::Fails(u16::try_from(at).expect("parts are counted by a u16"));
        for (at, condition) in commit.conditions.iter().enumerate() {
            let Some((version_ts, value)) = stored(&condition.key) else { return Self::Unknown };
            if !Self::holds(condition, commit, version_ts, value) {
                return fails(at);
            }
        }
        if !commit.writes.iter().any(Write::reads_row) {
            return Self::PLAIN;
        }
        // Each write sees those before it.
        let mut earlier: BTreeMap<&Bytes, Option<Bytes>> = BTreeMap::new();
        let mut integers = Vec::new();
        for (at, Write { key, value }) in commit.writes.iter().enumerate() {
            let change = match value {
                NewValue::Computed(change) => change,
                NewValue::Unchanged(_) if stored(key).is_none() => return Self::Unknown,
                NewValue::Unchanged(_) => continue,
                known => {
                    earlier.insert(key, known.clone().stored());
                    continue;
                }
            };
            let before = match (earlier.get(key), stored(key)) {
                (Some(written), _) => written.as_deref(),
                _ if commit.deletes(key) => None,
                (None, Some((_, value))) => value,
                (None, None) => return Self::Unknown,
            };
            let Some(integer) = change.result(before) else {
                return fails(commit.conditions.len() + at);
            };
            integers.push(integer);
            earlier.insert(key, Some(value_of(integer)));
        }
        Self::Holds(integers)
    }

    /// Returns true if one of a commit's conditions holds, for the stored version of its key.
    pub fn holds(
        Condition { key, expected }: &Condition,
        commit: &Commit,
        version_ts: Timestamp,
        stored: Option<&[u8]>,
    ) -> bool {
        if !matches!(expected, Expected::StaysAtLeast(_)) {
            return expected.matches(Some(version_ts), stored);
        }
        let before = stored.filter(|_| !commit.deletes(key)).map(Bytes::copy_from_slice);
        let mut writes = commit.writes.iter().filter(|write| write.key == key);
        let after = writes.try_fold(before, |before, write| match &write.value {
            NewValue::Computed(change) => change.new_value(before.as_deref()).map(Some),
            NewValue::Unchanged(_) => Some(before),
            known => Some(known.clone().stored()),
        });
        // A write that can't be computed is reported as that.
        after.is_none_or(|after| expected.matches(None, after.as_deref()))
    }

    /// Replaces the arithmetic of the evaluated commit by the integers. Returns `None` if the
    /// commit can't take effect.
    #[inline(always)]
    pub fn fill_in<'a>(&self, commit: &'a mut Commit) -> Option<&'a mut Commit> {
        let Self::Holds(integers) = self else { return None };
        let mut integers = integers.iter();
        for write in commit.writes.iter_mut().filter(|write| write.is_computed()) {
            write.value = NewValue::Bytes(value_of(*integers.next()?));
        }
        Some(commit)
    }

    /// Returns what the evaluated commit leaves in a key, or `None` if it does not write the key
    /// or sets its deadline.
    pub fn written(&self, commit: &Commit, key: &[u8]) -> Option<Option<Bytes>> {
        let Self::Holds(integers) = self else { return None };
        match commit.written(key)? {
            NewValue::Computed(_) => {
                let computed = commit.writes.iter().filter(|it| it.is_computed()).zip(integers);
                let (_, integer) = computed.filter(|(write, _)| write.key == key).last()?;
                Some(Some(value_of(*integer)))
            }
            NewValue::Expiring(_) | NewValue::Unchanged(_) => None,
            known => Some(known.stored()),
        }
    }

    /// Returns each key whose last write in the evaluated commit is computed, with its integer.
    pub fn results(&self, commit: &Commit) -> BTreeMap<Bytes, i64> {
        let Self::Holds(integers) = self else { return BTreeMap::new() };
        let (mut integers, mut results) = (integers.iter(), BTreeMap::new());
        for write in commit.writes.iter().filter(|write| !write.keeps_value()) {
            match write.is_computed().then(|| integers.next()).flatten() {
                Some(integer) => results.insert(write.key.clone(), *integer),
                None => results.remove(&write.key),
            };
        }
        results
    }
}

fn value_of(integer: i64) -> Bytes {
    Bytes::copy_from_slice(&integer.to_be_bytes())
}

const HOLDS: u8 = 1;
const FAILS: u8 = 2;
const UNKNOWN: u8 = 3;

impl Encode for Evaluation {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Holds(integers) => {
                out.put_u8(HOLDS);
                out.put_u16_le(integers.len().try_into().expect("writes are counted by a u16"));
                integers.iter().for_each(|integer| out.put_i64_le(*integer));
            }
            Self::Fails(at) => {
                out.put_u8(FAILS);
                out.put_u16_le(*at);
            }
            Self::Unknown => out.put_u8(UNKNOWN),
        }
    }
}

impl Decode for Evaluation {
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        match reader.u8()? {
            HOLDS => {
                let integers = (0..reader.u16()?).map(|_| reader.u64().map(u64::cast_signed));
                Ok(Self::Holds(integers.collect::<Result<_, _>>()?))
            }
            FAILS => Ok(Self::Fails(reader.u16()?)),
            UNKNOWN => Ok(Self::Unknown),
            tag => Err(WireError::UnknownTag { what: "evaluation", tag }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Arithmetic::Add;

    /// Evaluates a commit where `ten` holds that integer, `text` none, and `lost` can't be read.
    fn evaluate(commit: &Commit) -> Evaluation {
        let rows = BTreeMap::from([(&b"ten"[..], value_of(10)), (b"text", "text".into())]);
        let rows: BTreeMap<Bytes, _> = rows.into_iter().map(|(key, it)| (key.into(), it)).collect();
        let value = |key: &[u8]| rows.get(key).map(|value| &value[..]);
        Evaluation::of(commit, |key| (key != b"lost").then(|| (Timestamp::ZERO, value(key))))
    }

    #[test]
    fn lower_bound_applies_after_all_writes_of_its_key() {
        let once = Commit::new().expect("ten", Expected::StaysAtLeast(4)).compute("ten", Add(-6));
        assert_eq!(evaluate(&once), Evaluation::Holds(vec![4]));
        assert_eq!(evaluate(&once.clone().compute("ten", Add(-1))), Evaluation::Fails(0));
        assert_eq!(evaluate(&once.delete_span("t".."u")), Evaluation::Fails(0));
    }

    #[test]
    fn value_that_is_no_integer_fails_the_write_and_not_its_bound() {
        let add = |key| Commit::new().expect(key, Expected::StaysAtLeast(0)).compute(key, Add(1));
        assert_eq!(evaluate(&add("text")), Evaluation::Fails(1));
        assert_eq!(evaluate(&add("lost")), Evaluation::Unknown);
    }

    #[test]
    fn results_are_those_of_the_last_writes() {
        let commit = Commit::new().compute("ten", Add(1)).compute("new", Add(2));
        let commit = commit.compute("ten", Add(3)).delete("new");
        let evaluation = evaluate(&commit);
        assert_eq!(evaluation.results(&commit), BTreeMap::from([("ten".into(), 14)]));
        let written = [b"ten", b"new", b"old"].map(|key| evaluation.written(&commit, key));
        assert_eq!(written, [Some(Some(value_of(14))), Some(None), None]);
    }
}
