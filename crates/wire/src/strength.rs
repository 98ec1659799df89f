//! The strengths of locks.

use crate::Locking;

/// Which locks of other transactions a lock excludes. Each also excludes those of the one before
/// it. They are the four locks of a row in PostgreSQL. Only a patient owner has the first and the
/// third.
///
/// # Examples
///
/// ```
/// use palisade_wire::Strength;
///
/// let row = |own: Strength| Strength::ALL.map(|other| u8::from(own.conflicts(other)));
/// assert_eq!(Strength::ALL.map(row), [[0, 0, 0, 1], [0, 0, 1, 1], [0, 1, 1, 1], [1, 1, 1, 1]]);
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Strength {
    /// Keeps its keys from being deleted. Excludes `Exclusive`.
    KeyShared,
    /// Keeps its keys from being written. Excludes `Update`.
    #[default]
    Shared,
    /// Allows new values of its keys. Excludes `Shared`.
    Update,
    /// Allows their delete too. Excludes all locks.
    Exclusive,
}

impl Strength {
    /// All of them, from the weakest on.
    pub const ALL: [Self; 4] = [Self::KeyShared, Self::Shared, Self::Update, Self::Exclusive];

    /// Returns the strength that a read requests.
    #[inline]
    pub fn of(locking: &Locking) -> Self {
        match (locking.exclusive, locking.is_narrow) {
            (false, true) => Self::KeyShared,
            (false, false) => Self::Shared,
            (true, true) => Self::Update,
            (true, false) => Self::Exclusive,
        }
    }

    /// Returns true if it allows writes: see [`Locking::exclusive`].
    pub fn is_exclusive(self) -> bool {
        self >= Self::Update
    }

    /// See [`Locking::is_narrow`].
    pub fn is_narrow(self) -> bool {
        matches!(self, Self::KeyShared | Self::Update)
    }

    /// Returns the weakest lock that it excludes.
    #[inline]
    pub fn weakest_excluded(self) -> Self {
        Self::ALL[Self::Exclusive as usize - self as usize]
    }

    /// Returns true if two owners cannot hold these locks on one key.
    #[inline]
    pub fn conflicts(self, other: Self) -> bool {
        other >= self.weakest_excluded()
    }
}
