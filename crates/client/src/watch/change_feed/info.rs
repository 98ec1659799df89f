//! The options of a new change feed, and the description of one that exists.

use std::time::Duration;

use palisade_clock::Timestamp;
use palisade_wire::{ChangeFeedPhase, ChangeFeedRecord, Span};

/// The options of [`Client::create_change_feed`](crate::Client::create_change_feed).
///
/// # Examples
///
/// ```
/// use std::time::Duration;
///
/// let options = palisade_client::ChangeFeedOptions::new().max_age(Duration::from_hours(48));
/// ```
#[derive(Clone, Copy, Debug)]
pub struct ChangeFeedOptions {
    pub(super) after_ts: Option<Timestamp>,
    pub(super) max_age: Duration,
}

impl ChangeFeedOptions {
    /// Returns the defaults: the feed begins now, and its limit is seven days.
    pub fn new() -> Self {
        Self { after_ts: None, max_age: Duration::from_hours(7 * 24) }
    }

    /// Begins after an earlier timestamp. The retention or another feed must still keep the changes
    /// since then: an open snapshot is not enough, because a restart would end it.
    #[must_use]
    pub fn after(self, after_ts: Timestamp) -> Self {
        Self { after_ts: Some(after_ts), ..self }
    }

    /// Sets the limit on the age of the position, at least one second. Beyond it, the feed expires.
    #[must_use]
    pub fn max_age(self, max_age: Duration) -> Self {
        Self { max_age, ..self }
    }
}

impl Default for ChangeFeedOptions {
    fn default() -> Self {
        Self::new()
    }
}

/// A change feed at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ChangeFeedInfo {
    /// Its name.
    pub name: String,
    /// The keys whose changes it delivers.
    pub span: Span,
    /// When it was created. This distinguishes it from other feeds of the same name.
    pub created_ts: Timestamp,
    /// All transactions up to this timestamp were acknowledged. Reading resumes after it.
    pub position_ts: Timestamp,
    /// The age of the position.
    pub lag: Duration,
    /// The limit on that age.
    pub max_age: Duration,
    /// Whether it can be read.
    pub state: ChangeFeedState,
}

/// Whether a change feed can be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ChangeFeedState {
    /// It is within its limit, and has its changes.
    Active,
    /// Its position is older than its limit.
    Expired,
    /// Its creation or deletion was interrupted, or is in progress.
    Incomplete,
    /// A range has dropped changes after its position, because the rows needed their disk space.
    Lost,
}

impl ChangeFeedInfo {
    pub(super) fn of(record: &ChangeFeedRecord, now_ts: Timestamp) -> Self {
        let lag_us = now_ts.physical_us().saturating_sub(record.position_ts.physical_us());
        Self {
            name: record.name.clone(),
            span: record.span.clone(),
            created_ts: record.created_ts,
            position_ts: record.position_ts,
            lag: Duration::from_micros(lag_us),
            max_age: Duration::from_micros(record.max_age_us),
            state: match record.phase {
                ChangeFeedPhase::Active if record.is_expired(now_ts) => ChangeFeedState::Expired,
                ChangeFeedPhase::Active => ChangeFeedState::Active,
                ChangeFeedPhase::Creating | ChangeFeedPhase::Deleting => {
                    ChangeFeedState::Incomplete
                }
            },
        }
    }
}
