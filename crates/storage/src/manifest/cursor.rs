//! How far compaction has come.

use bytes::{BufMut, Bytes, BytesMut};
use palisade_wire::{Encode, Reader, WireError};

/// A position of compaction, which goes through the keys of a range in order, again and again.
///
/// Positions are ordered: first by the round, then by the key.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Cursor {
    /// Number of the round.
    pub(crate) round: u64,
    /// The first key that compaction has not reached in this round.
    pub(crate) key: Bytes,
}

impl Cursor {
    /// Returns true if compaction, which was here when a row was written, has passed the row's key
    /// before it came to `now`.
    pub(crate) fn has_passed(&self, key: &[u8], now: &Self) -> bool {
        (self.round_of(key), key) < (now.round, &now.key[..])
    }

    /// Returns true if compaction, which was here, has reached all keys before it came to `now`.
    pub(crate) fn has_gone_round(&self, now: &Self) -> bool {
        now.round > self.round + 1 || now.round == self.round + 1 && now.key >= self.key
    }

    /// Returns the round in which compaction reaches a key next.
    fn round_of(&self, key: &[u8]) -> u64 {
        self.round + u64::from(*key < *self.key)
    }

    /// Returns the position at which compaction, which is here now, has reached all keys from
    /// `first` to `last` again.
    pub(crate) fn after_all(&self, first: &Bytes, last: &Bytes) -> Self {
        // Keys on both sides of the cursor: those below it are reached last.
        let spans = *first < self.key && *last >= self.key;
        let key = if spans { &self.key } else { last };
        Self { round: self.round_of(first), key: key.clone() }
    }

    /// Returns the beginning of the next round.
    pub(crate) fn next_round(&self) -> Self {
        Self { round: self.round + 1, key: Bytes::new() }
    }

    pub(crate) fn encode(&self, out: &mut BytesMut) {
        out.put_u64_le(self.round);
        self.key.encode(out);
    }

    pub(crate) fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        Ok(Self { round: reader.u64()?, key: reader.bytes()? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(round: u64, key: u8) -> Cursor {
        Cursor { round, key: Bytes::from(vec![key]) }
    }

    /// Moves a cursor through all positions, and compares with the keys that it has passed.
    #[test]
    fn rows_are_obsolete_once_compaction_has_passed_them_again() {
        const KEYS: u8 = 6;
        for written_at in 0..=KEYS {
            let written = at(3, written_at);
            let mut passed = [false; KEYS as usize];
            for step in 0..3 * u64::from(KEYS + 1) {
                let position = u64::from(written_at) + step;
                let round = 3 + position / u64::from(KEYS + 1);
                let now_at = (position % u64::from(KEYS + 1)) as u8;
                let now = at(round, now_at);
                for key in 0..KEYS {
                    let expected = passed[usize::from(key)];
                    assert_eq!(written.has_passed(&[key], &now), expected, "{written:?} {now:?}");
                }
                let have_all = passed.iter().all(|passed| *passed);
                assert!(have_all || !written.has_gone_round(&now), "{written:?} {now:?}");
                assert!(step <= u64::from(KEYS) || written.has_gone_round(&now));
                for first in 0..KEYS {
                    for last in first..KEYS {
                        let of = |key: u8| Bytes::from(vec![key]);
                        let is_obsolete = written.after_all(&of(first), &of(last)) < now;
                        let all = passed[usize::from(first)..=usize::from(last)].iter();
                        assert!(all.clone().all(|passed| *passed) || !is_obsolete);
                        let next = Cursor { key: Bytes::from(vec![now_at, 0]), ..now.clone() };
                        let is_obsolete = written.after_all(&of(first), &of(last)) < next;
                        assert!(is_obsolete || !all.clone().all(|passed| *passed));
                    }
                }
                if now_at < KEYS {
                    passed[usize::from(now_at)] = true;
                }
            }
        }
    }
}
