//! Values of arguments that several commands share.

use clap::ValueEnum;
use palisade_cluster::{ClockConfig, ExecutorConfig, LogBackend, LogConfig};

use crate::Failure;

#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum BackendArgument {
    Mapped,
    Direct,
}

impl BackendArgument {
    /// Returns the default log settings with this backend.
    pub(crate) fn log(self) -> LogConfig {
        let backend = match self {
            Self::Mapped => LogBackend::Mapped,
            Self::Direct => LogBackend::Direct,
        };
        LogConfig { backend, ..LogConfig::default() }
    }
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum ExecutorArgument {
    /// The ring if it starts, else epoll
    Auto,
    /// One io_uring per shard
    Ring,
    Glommio,
    /// Needs no io_uring
    Epoll,
}

impl ExecutorArgument {
    pub(crate) fn config(self) -> ExecutorConfig {
        match self {
            Self::Auto => ExecutorConfig::Auto,
            Self::Ring => ExecutorConfig::Ring,
            Self::Glommio => ExecutorConfig::Glommio,
            Self::Epoll => ExecutorConfig::Epoll,
        }
    }
}

/// Parses the argument of `--clock-bound`. A number without a unit is in microseconds.
pub(crate) fn fixed_clock(text: &str) -> Result<ClockConfig, String> {
    let number = text.trim_end_matches(char::is_alphabetic);
    let unit_us = match text[number.len()..].to_lowercase().as_str() {
        "" | "us" | "µs" => 1.0,
        "ms" => 1e3,
        "s" => 1e6,
        unit => return Err(format!("the unit is us, ms or s, and not {unit:?}")),
    };
    let max_us = ClockConfig::default().max_offset_us;
    match number.trim().parse::<f64>().map(|number| (number * unit_us).round()) {
        Ok(us) if (0.0..=max_us as f64).contains(&us) => Ok(ClockConfig::fixed(us as u64)),
        _ => Err(format!("must be a duration from 0 to {} ms", max_us / 1_000)),
    }
}

pub(crate) fn value_bytes(text: &str) -> Result<usize, String> {
    let bytes: usize = text.parse().map_err(|_| "not a number".to_owned())?;
    if !(8..=palisade_client::MAX_VALUE_BYTES).contains(&bytes) {
        return Err(format!("must be from 8 to {}", palisade_client::MAX_VALUE_BYTES));
    }
    Ok(bytes)
}

/// Fails with a message on wrong usage.
pub(super) fn refuse(is_wrong: bool, message: impl Into<String>) -> Result<(), Failure> {
    if is_wrong { Err(Failure::Usage(message.into())) } else { Ok(()) }
}
