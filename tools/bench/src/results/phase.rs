//! The kinds of load.

use serde::{Deserialize, Serialize};

/// The kind of load of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Phase {
    /// Each client sends its next operation when its last one is answered.
    #[default]
    ClosedLoop,
    /// Operations fall due at a fixed rate that does not depend on responses.
    OpenLoop,
    /// One node is killed under load.
    Kill,
    /// One node is suspended (SIGSTOP) under load. Its connections stay open.
    Pause,
    /// The disk of one node becomes slow under load.
    SlowDisk,
    /// The ranges under load change their replication mode, and change it back.
    ModeSwitch,
    /// A closed loop of transfers between accounts, each in two ranges.
    Transfers,
    /// A closed loop of puts.
    #[serde(rename = "reads-0")]
    Reads0,
    /// A closed loop, half of it gets.
    #[serde(rename = "reads-50")]
    Reads50,
    /// A closed loop, 95% of it gets.
    #[serde(rename = "reads-95")]
    Reads95,
    /// A closed loop of gets.
    #[serde(rename = "reads-100")]
    Reads100,
    /// An open loop, with clocks that are trusted to within 1 ms.
    #[serde(rename = "clocks-1-ms")]
    Clocks1Ms,
    /// An open loop, with clocks that are trusted to within 5 ms.
    #[serde(rename = "clocks-5-ms")]
    Clocks5Ms,
    /// The only range is split in half under load.
    Split,
}

impl Phase {
    /// All phases, in the order they run.
    pub const ALL: [Phase; 14] = [
        Phase::ClosedLoop,
        Phase::OpenLoop,
        Phase::Kill,
        Phase::Pause,
        Phase::SlowDisk,
        Phase::ModeSwitch,
        Phase::Split,
        Phase::Transfers,
        Phase::Reads0,
        Phase::Reads50,
        Phase::Reads95,
        Phase::Reads100,
        Phase::Clocks1Ms,
        Phase::Clocks5Ms,
    ];

    /// Returns the name of the phase in running text.
    pub fn title(self) -> &'static str {
        match self {
            Phase::ClosedLoop => "closed loop",
            Phase::OpenLoop => "open loop",
            Phase::Kill => "kill",
            Phase::Pause => "pause",
            Phase::SlowDisk => "slow disk",
            Phase::ModeSwitch => "mode switch",
            Phase::Split => "split",
            Phase::Transfers => "transfers",
            Phase::Reads0 => "no reads",
            Phase::Reads50 => "50% reads",
            Phase::Reads95 => "95% reads",
            Phase::Reads100 => "100% reads",
            Phase::Clocks1Ms => "1 ms clocks",
            Phase::Clocks5Ms => "5 ms clocks",
        }
    }

    /// Returns true if operations fall due at a fixed rate.
    pub fn is_open_loop(self) -> bool {
        matches!(self, Phase::OpenLoop | Phase::Clocks1Ms | Phase::Clocks5Ms)
    }

    /// Returns the share of gets, in percent, if the phase sets one.
    pub fn read_percent(self) -> Option<u32> {
        match self {
            Phase::Reads0 => Some(0),
            Phase::Reads50 => Some(50),
            Phase::Reads95 => Some(95),
            Phase::Reads100 => Some(100),
            _ => None,
        }
    }

    /// Returns the fixed error bound of this load, in microseconds. `None` for the usual source.
    pub fn clock_bound_us(self) -> Option<u64> {
        match self {
            Phase::Clocks1Ms => Some(1_000),
            Phase::Clocks5Ms => Some(5_000),
            _ => None,
        }
    }
}
