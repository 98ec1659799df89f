//! The settings with which relays and sagas repeat their work.

use std::{fmt::Display, time::Duration};

use super::error::RecipeError;

/// Longest stored text of an error, in bytes.
const MAX_ERROR_BYTES: usize = 1024;

/// Pauses that double after each failure: 100 ms, 200 ms, 400 ms and so on, up to a limit.
#[derive(Clone, Copy, Debug)]
pub(super) struct Backoff {
    first: Duration,
    longest: Duration,
}

impl Backoff {
    pub(super) const DEFAULT: Self =
        Self { first: Duration::from_millis(100), longest: Duration::from_secs(30) };

    pub(super) fn new(first: Duration, longest: Duration) -> Result<Self, RecipeError> {
        check_positive("the first pause", first)?;
        if longest < first {
            let reason = format!("it is {longest:?}, and so shorter than the first of {first:?}");
            return Err(RecipeError::invalid_argument("the longest pause", reason));
        }
        Ok(Self { first, longest })
    }

    /// Returns the pause after a number of failures in a row, from 1.
    pub(super) fn pause(self, failures: u64) -> Duration {
        doubled(self.first, failures.saturating_sub(1)).min(self.longest)
    }
}

/// Returns `duration * 2^times`, with a factor of at most `u32::MAX`.
pub(super) fn doubled(duration: Duration, times: u64) -> Duration {
    duration.saturating_mul(2_u32.saturating_pow(times.try_into().unwrap_or(u32::MAX)))
}

pub(super) fn check_positive(argument: &'static str, value: Duration) -> Result<(), RecipeError> {
    if value < Duration::from_millis(1) {
        let reason = format!("it is {value:?}, and needs at least 1ms");
        return Err(RecipeError::invalid_argument(argument, reason));
    }
    Ok(())
}

/// Returns the text of an error, cut to a size that can be stored.
pub(super) fn error_text(error: impl Display) -> String {
    let mut text = error.to_string();
    let end = (0..=MAX_ERROR_BYTES).rfind(|end| text.is_char_boundary(*end));
    text.truncate(end.unwrap_or(0));
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_the_longest() {
        let pauses = [1, 2, 3, 9, 10, u64::MAX].map(|n| Backoff::DEFAULT.pause(n).as_millis());
        assert_eq!(pauses, [100, 200, 400, 25_600, 30_000, 30_000]);
    }

    #[test]
    fn long_error_is_cut_between_characters() {
        assert_eq!(error_text("short"), "short");
        assert_eq!(error_text("€".repeat(400)), "€".repeat(341));
    }
}
