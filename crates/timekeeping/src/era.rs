//! Eras, and the record that a node keeps of its clock.

use bytes::{Buf, BufMut};
use serde::{Deserialize, Serialize};

/// The time by which a cluster runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum TimeKind {
    /// The cluster's own time.
    #[default]
    Cluster,
    /// UTC, for which each node has a source with an error bound.
    Utc,
}

/// A period in which time runs without a jump. Only one timekeeper proposes and begins each era.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Era {
    /// The term of range 0 in which it was proposed.
    pub(crate) term: u64,
    /// Its number within that term.
    pub(crate) number: u32,
    pub(crate) kind: TimeKind,
}

impl Era {
    /// The era of a node that has not heard of any.
    pub(crate) const NONE: Self = Self { term: 0, number: 0, kind: TimeKind::Cluster };

    /// The era of a cluster that began at version 19.
    pub(crate) const INHERITED: Self = Self { kind: TimeKind::Utc, ..Self::NONE };

    /// Returns a number that differs for all eras with timekeepers.
    pub fn id(self) -> u128 {
        u128::from(self.term) << 32 | u128::from(self.number)
    }

    /// Returns the era that the timekeeper of `term` proposes after this one.
    pub(crate) fn next(self, term: u64, kind: TimeKind) -> Self {
        assert!(term >= self.term, "a superseded timekeeper proposes nothing");
        let number = if term == self.term { self.number.saturating_add(1) } else { 1 };
        Self { term, number, kind }
    }
}

/// The durable state of a node's clock. The default is that of a new directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TimeRecord {
    /// The highest ceiling of any node that this one has heard of, in microseconds.
    pub ceiling_us: u64,
    /// The latest era that was proposed. The node takes part in no earlier one.
    pub(crate) era: Era,
    /// The latest era that was proposed on UTC, or was seen running on the cluster's time. If its
    /// kind is UTC, a missing node may be serving without a witness.
    pub(crate) basis: Era,
    /// True if `era` has begun on UTC. The node then serves at once after a restart.
    pub(crate) is_on_utc: bool,
}

impl TimeRecord {
    /// Encodes all fields but the ceiling. The default has zeros only.
    pub fn era_bytes(&self) -> [u8; 32] {
        let mut bytes = [0; 32];
        let mut out = &mut bytes[..];
        for Era { term, number, kind } in [self.era, self.basis] {
            out.put_u64_le(term);
            out.put_u32_le(number);
            out.put_u8((kind == TimeKind::Utc).into());
        }
        out.put_u8(self.is_on_utc.into());
        bytes
    }

    /// Returns the record with a ceiling and the result of [`TimeRecord::era_bytes`].
    pub fn from_parts(ceiling_us: u64, era_bytes: &[u8; 32]) -> Self {
        let mut rest = &era_bytes[..];
        let [era, basis] = [(); 2].map(|()| Era {
            term: rest.get_u64_le(),
            number: rest.get_u32_le(),
            kind: if rest.get_u8() == 0 { TimeKind::Cluster } else { TimeKind::Utc },
        });
        Self { ceiling_us, era, basis, is_on_utc: rest.get_u8() != 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn record_keeps_its_bytes() {
        assert_eq!(TimeRecord::from_parts(0, &[0; 32]), TimeRecord::default());
        let basis = Era::NONE.next(7, TimeKind::Cluster);
        let era = basis.next(7, TimeKind::Utc);
        let record = TimeRecord { ceiling_us: 5, era, basis, is_on_utc: true };
        let mut bytes = [0; 32];
        for (at, byte) in [(0, 7), (8, 2), (12, 1), (13, 7), (21, 1), (26, 1)] {
            bytes[at] = byte;
        }
        assert_eq!(record.era_bytes(), bytes);
        assert_eq!(TimeRecord::from_parts(5, &bytes), record);
    }
}
