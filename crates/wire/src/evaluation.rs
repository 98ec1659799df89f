//! Evaluates the conditions and the arithmetic of a commit.

use std::collections::BTreeMap;

use bytes::{BufMut, Bytes, BytesMut};
use palisade_clock::Timestamp;

use crate::{
    Commit, Condition, Decode, Encode, Expected, MAX_INCREMENTED_BYTES, NewValue, Reader,
    WireError, Write, codec::put_bytes,
};

/// The result of a commit's conditions and arithmetic, for some stored rows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Evaluation {
    /// The commit can take effect, with this integer for each of its computed writes.
    Holds(Vec<i64>),
    /// The same for a commit with increments, with the whole value for each computed write. So a
    /// prepared part needs no row when it is resolved.
    HoldsWithValues(Box<[Bytes]>),
    /// The index of the first false condition. The writes are counted after the conditions: one
    /// whose value can't be computed fails in the same way.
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
        let (mut integers, mut values, mut row_bytes) = (Vec::new(), Vec::new(), 0);
        let has_increments = commit.has_increments();
        for (at, Write { key, value }) in commit.writes.iter().enumerate() {
            match value {
                NewValue::Computed(_) | NewValue::Incremented(_) => {}
                NewValue::Unchanged(_) if stored(key).is_none() => return Self::Unknown,
                NewValue::Unchanged(_) => continue,
                known => {
                    earlier.insert(key, known.clone().stored());
                    continue;
                }
            }
            let before = match (earlier.get(key), stored(key)) {
                (Some(written), _) => written.as_deref(),
                _ if commit.deletes(key) => None,
                (None, Some((_, value))) => value,
                (None, None) => return Self::Unknown,
            };
            let after = match value {
                NewValue::Computed(change) => {
                    change.result(before).inspect(|integer| integers.push(*integer)).map(value_of)
                }
                NewValue::Incremented(increment) => {
                    row_bytes += before.map_or(0, <[u8]>::len);
                    let row = before.filter(|_| row_bytes <= MAX_INCREMENTED_BYTES);
                    row.and_then(|row| increment.applied_to(row))
                }
                _ => unreachable!("the write is computed"),
            };
            let Some(after) = after else { return fails(commit.conditions.len() + at) };
            if has_increments {
                values.push(after.clone());
            }
            earlier.insert(key, Some(after));
        }
        if has_increments { Self::HoldsWithValues(values.into()) } else { Self::Holds(integers) }
    }

    /// Returns true if the commit can take effect.
    #[inline]
    pub fn is_success(&self) -> bool {
        matches!(self, Self::Holds(_) | Self::HoldsWithValues(_))
    }

    /// Returns the size of the whole values that it holds, in bytes.
    #[inline]
    pub fn value_bytes(&self) -> usize {
        let Self::HoldsWithValues(values) = self else { return 0 };
        values.iter().map(Bytes::len).sum()
    }

    /// Returns the value of the computed write with so many before it.
    #[inline]
    fn value(&self, earlier: usize) -> Option<Bytes> {
        match self {
            Self::Holds(integers) => integers.get(earlier).copied().map(value_of),
            Self::HoldsWithValues(values) => values.get(earlier).cloned(),
            Self::Fails(_) | Self::Unknown => None,
        }
    }

    /// Like [`Evaluation::value`], for a write of an integer.
    fn integer(&self, earlier: usize) -> Option<i64> {
        match self {
            Self::Holds(integers) => integers.get(earlier).copied(),
            _ => Some(i64::from_be_bytes(self.value(earlier)?[..].try_into().ok()?)),
        }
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
        let after = writes.try_fold(before, |before, write| write.value.applied_to(before));
        // A write that can't be computed is reported as that.
        after.is_none_or(|after| expected.matches(None, after.as_deref()))
    }

    /// Replaces the computed writes of the evaluated commit by their values. Returns `None` if the
    /// commit can't take effect.
    #[inline(always)]
    pub fn fill_in<'a>(&self, commit: &'a mut Commit) -> Option<&'a mut Commit> {
        if !self.is_success() {
            return None;
        }
        let computed = commit.writes.iter_mut().filter(|write| write.is_computed());
        for (earlier, write) in computed.enumerate() {
            write.value = NewValue::Bytes(self.value(earlier)?);
        }
        Some(commit)
    }

    /// Returns what the evaluated commit leaves in a key, or `None` if it does not write the key
    /// or sets its deadline.
    pub fn written(&self, commit: &Commit, key: &[u8]) -> Option<Option<Bytes>> {
        match commit.written(key).filter(|_| self.is_success())? {
            NewValue::Computed(_) | NewValue::Incremented(_) => {
                let computed = commit.writes.iter().filter(|it| it.is_computed()).enumerate();
                let (earlier, _) = computed.filter(|(_, write)| write.key == key).last()?;
                self.value(earlier).map(Some)
            }
            NewValue::Expiring(_) | NewValue::Unchanged(_) => None,
            known => Some(known.stored()),
        }
    }

    /// Returns each key whose last write in the evaluated commit computes an integer, with that.
    pub fn results(&self, commit: &Commit) -> BTreeMap<Bytes, i64> {
        let (mut earlier, mut results) = (0, BTreeMap::new());
        for write in commit.writes.iter().filter(|write| !write.keeps_value()) {
            let is_integer = matches!(write.value, NewValue::Computed(_));
            match is_integer.then(|| self.integer(earlier)).flatten() {
                Some(integer) => results.insert(write.key.clone(), integer),
                None => results.remove(&write.key),
            };
            earlier += usize::from(write.is_computed());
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
const HOLDS_WITH_VALUES: u8 = 4;

impl Encode for Evaluation {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Holds(integers) => {
                out.put_u8(HOLDS);
                out.put_u16_le(integers.len().try_into().expect("writes are counted by a u16"));
                integers.iter().for_each(|integer| out.put_i64_le(*integer));
            }
            Self::HoldsWithValues(values) => {
                out.put_u8(HOLDS_WITH_VALUES);
                out.put_u16_le(values.len().try_into().expect("writes are counted by a u16"));
                values.iter().for_each(|value| put_bytes(out, value));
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
            HOLDS_WITH_VALUES => {
                // A row may keep its value for long, and would keep the whole buffer with it.
                let copy = |value: Bytes| Bytes::copy_from_slice(&value);
                let values = (0..reader.u16()?).map(|_| reader.bytes().map(copy));
                Ok(Self::HoldsWithValues(values.collect::<Result<_, _>>()?))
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
    use crate::{Arithmetic::Add, ColumnChange, Increment, decode_exact};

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

    fn plus_one() -> Increment {
        Increment::new([ColumnChange::Add { amount: 1, min: 0, max: 7 }]).unwrap()
    }

    #[test]
    fn increments_and_integers_of_one_commit_keep_their_places() {
        let commit =
            Commit::new().put("row", &b"\x21\x01\x25"[..]).increment("row".into(), plus_one());
        let mut commit = commit.compute("ten", Add(1)).increment("row".into(), plus_one());
        let mut encoded = BytesMut::new();
        evaluate(&commit).encode(&mut encoded);
        assert_eq!(encoded[..10], *b"\x04\x03\0\x03\0\0\0\x21\x01\x26");
        let evaluation: Evaluation = decode_exact(encoded.freeze()).unwrap();
        let seven = Bytes::from_static(b"\x21\x01\x27");
        assert_eq!(evaluation.results(&commit), BTreeMap::from([("ten".into(), 11)]));
        assert_eq!(evaluation.written(&commit, b"row"), Some(Some(seven.clone())));
        let too_often = commit.clone().increment("row".into(), plus_one());
        assert_eq!(evaluate(&too_often), Evaluation::Fails(4));
        let filled = evaluation.fill_in(&mut commit).unwrap();
        assert_eq!(filled.written(b"row"), Some(NewValue::Bytes(seven)));
        assert_eq!(filled.written(b"ten"), Some(NewValue::Bytes(value_of(11))));
    }

    #[test]
    fn increment_needs_a_row_within_the_limit() {
        let of = |key: &'static str| Commit::new().increment(key.into(), plus_one());
        assert_eq!(evaluate(&of("absent")), Evaluation::Fails(0));
        assert_eq!(evaluate(&of("lost")), Evaluation::Unknown);
        for (bytes, fits) in [(MAX_INCREMENTED_BYTES, true), (MAX_INCREMENTED_BYTES + 1, false)] {
            let mut row = b"\x21\x01\x25".to_vec();
            row.resize(bytes, 0);
            let commit = Commit::new().put("row", row).increment("row".into(), plus_one());
            assert_eq!(evaluate(&commit).is_success(), fits);
        }
    }
}
