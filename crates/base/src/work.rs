//! Counts work in units, so that a step is bounded without a clock, and a run can be repeated.

/// Processing a request or a message.
const INPUT: u64 = 10;

/// Bytes that are copied or checked with one unit.
const BYTES_PER_UNIT: u64 = 128;

/// Reading a key in a scan, or writing a key.
const KEY: u64 = 2;

/// Applying a command.
const COMMAND: u64 = 10;

/// A budget of work, in units of about 0.1 us.
///
/// ```
/// let mut work = palisade_base::Work::new(800);
/// work.keys(100, 0);
/// assert!(work.is_below_eighths(3) && !work.is_below_eighths(2));
/// work.keys(0, 1 << 20);
/// assert!(!work.is_left());
/// work.renew();
/// assert_eq!(work.left(), 800);
/// ```
#[derive(Debug)]
pub struct Work {
    limit: i64,
    left: i64,
}

impl Work {
    /// Creates a budget of `limit` units.
    pub fn new(limit: u32) -> Self {
        Self { limit: i64::from(limit), left: i64::from(limit) }
    }

    /// Restores the whole budget.
    #[inline]
    pub fn renew(&mut self) {
        self.left = self.limit;
    }

    /// Returns true until the budget is used up.
    #[inline]
    pub fn is_left(&self) -> bool {
        self.left > 0
    }

    /// Returns true until so many eighths of the budget are used.
    #[inline]
    pub fn is_below_eighths(&self, eighths: u8) -> bool {
        self.left.saturating_mul(8) > self.limit * (8 - i64::from(eighths))
    }

    /// Returns the work that is left, if any.
    #[inline]
    pub fn left(&self) -> i64 {
        self.left.max(0)
    }

    /// Returns the units that were used since the budget was restored. They may exceed it.
    #[inline]
    pub fn used(&self) -> u64 {
        self.limit.abs_diff(self.left)
    }

    /// Returns the units that [`Work::input`] counts.
    #[inline]
    pub fn of_input(bytes: u64) -> u64 {
        INPUT + bytes / BYTES_PER_UNIT
    }

    /// Returns how many bytes could be copied with the work that is left.
    #[inline]
    pub fn left_bytes(&self) -> u64 {
        self.left().unsigned_abs() * BYTES_PER_UNIT
    }

    /// Counts a request or a message that adds `bytes` to the log.
    #[inline]
    pub fn input(&mut self, bytes: u64) {
        self.spend(Self::of_input(bytes));
    }

    /// Counts entries and parts of snapshots that are sent.
    #[inline]
    pub fn send(&mut self, bytes: u64) {
        self.spend(bytes / BYTES_PER_UNIT);
    }

    /// Counts commands that are applied, which have `bytes` together.
    #[inline]
    pub fn apply(&mut self, commands: usize, bytes: usize) {
        self.spend(commands as u64 * COMMAND + bytes as u64 / BYTES_PER_UNIT);
    }

    /// Counts keys that are read or written, and bytes that are copied with them.
    #[inline]
    pub fn keys(&mut self, keys: usize, bytes: usize) {
        self.spend(keys as u64 * KEY + bytes as u64 / BYTES_PER_UNIT);
    }

    #[inline]
    fn spend(&mut self, units: u64) {
        self.left = self.left.saturating_sub(i64::try_from(units).unwrap_or(i64::MAX));
    }
}
