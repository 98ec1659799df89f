//! Counts the work of a turn, so that no turn takes long.
//!
//! The problem: a turn's inputs are bounded in bytes, but not in what they cause. A scan of 40
//! bytes reads a thousand rows, and one message may commit ten thousand entries. While a turn runs,
//! no heartbeat leaves and no tick runs. After a turn of a second, other nodes lead all groups.
//!
//! A clock would bound turns as well, but then a run could not be repeated. So work is counted in
//! units, and when they are used up, the rest waits for the next turn:
//!
//! ```text
//! units left    |■■■■■■■■|■■■■|■■■■|
//! table reads   |■■■■|                  until a quarter is used
//! messages      |■■■■■■■■|              until half is used
//! inquiries              |■■|          until five eighths are used
//! requests               |■■■■|        until three quarters are used
//! early reads, paced          |■■|     until seven eighths are used
//! entries, reads                 |■■|  until all are used
//! ```
//!
//! Left out: the cost of an input is estimated, and a step that has begun is completed. The longest
//! steps are a page of a scan and a commit of the largest size.

/// Units of work that a turn may do in production. A unit is about 0.1 us on the machine of the
/// benchmarks, so a turn takes about 2 ms.
pub const TURN_WORK: u32 = 20_000;

/// Time between two ticks while a replica needs them, in microseconds.
pub const TICK_US: u64 = 10_000;

/// Eighths of a turn's work that may be used before each kind of input waits for the next turn.
pub(crate) const TABLE_READS_EIGHTHS: u8 = 2;
pub(crate) const MESSAGES_EIGHTHS: u8 = 4;
pub(crate) const INQUIRIES_EIGHTHS: u8 = 5;
pub(crate) const REQUESTS_EIGHTHS: u8 = 6;
pub(crate) const WAITING_EIGHTHS: u8 = 7;

// Each kind gets some work, however much the kinds before it have to do.
const _: () = assert!(
    TABLE_READS_EIGHTHS < MESSAGES_EIGHTHS
        && MESSAGES_EIGHTHS < INQUIRIES_EIGHTHS
        && INQUIRIES_EIGHTHS < REQUESTS_EIGHTHS
        && REQUESTS_EIGHTHS < WAITING_EIGHTHS
        && WAITING_EIGHTHS < 8
);

#[cfg(test)]
mod tests {
    use palisade_base::Work;

    use super::*;

    #[test]
    fn requests_leave_work_for_what_they_cause() {
        let mut work = Work::new(400);
        assert!(work.is_below_eighths(MESSAGES_EIGHTHS));
        work.input(190 * 128);
        assert!(
            !work.is_below_eighths(MESSAGES_EIGHTHS) && work.is_below_eighths(REQUESTS_EIGHTHS)
        );
        work.keys(50, 0);
        assert!(!work.is_below_eighths(REQUESTS_EIGHTHS) && work.is_left());
        work.apply(1, usize::MAX);
        assert!(!work.is_left());
        work.renew();
        assert!(work.is_below_eighths(MESSAGES_EIGHTHS));
    }
}
