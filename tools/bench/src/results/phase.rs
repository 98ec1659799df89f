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
    /// A few clients put to one range, through proxies that add no delay.
    #[serde(rename = "delay-0-ms")]
    Delay0Ms,
    /// The same with 1 ms between nodes, one way.
    #[serde(rename = "delay-1-ms")]
    Delay1Ms,
    /// The same with 20 ms between nodes.
    #[serde(rename = "delay-20-ms")]
    Delay20Ms,
    /// The same with a delay on the links of one follower, or of the tail.
    SlowMember,
    /// Puts of 4 KiB to one range, with a limit on the bandwidth of each node.
    #[serde(rename = "bandwidth-4-kib")]
    Bandwidth4Kib,
    /// The same with 16 KiB.
    #[serde(rename = "bandwidth-16-kib")]
    Bandwidth16Kib,
    /// The same with 64 KiB.
    #[serde(rename = "bandwidth-64-kib")]
    Bandwidth64Kib,
    /// The same with 16 KiB, and ranges whose leaders or heads are spread over the nodes.
    BandwidthSpread,
    /// [`Phase::Delay0Ms`] with five replicas.
    #[serde(rename = "five-delay-0-ms")]
    FiveDelay0Ms,
    /// [`Phase::Delay1Ms`] with five replicas.
    #[serde(rename = "five-delay-1-ms")]
    FiveDelay1Ms,
    /// [`Phase::Delay20Ms`] with five replicas.
    #[serde(rename = "five-delay-20-ms")]
    FiveDelay20Ms,
    /// [`Phase::Bandwidth16Kib`] with five replicas.
    FiveBandwidth,
}

impl Phase {
    /// All phases, in the order of a report.
    pub const ALL: [Phase; 26] = [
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
        Phase::Delay0Ms,
        Phase::Delay1Ms,
        Phase::Delay20Ms,
        Phase::SlowMember,
        Phase::Bandwidth4Kib,
        Phase::Bandwidth16Kib,
        Phase::Bandwidth64Kib,
        Phase::BandwidthSpread,
        Phase::FiveDelay0Ms,
        Phase::FiveDelay1Ms,
        Phase::FiveDelay20Ms,
        Phase::FiveBandwidth,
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
            Phase::Delay0Ms => "no delay",
            Phase::Delay1Ms => "1 ms delay",
            Phase::Delay20Ms => "20 ms delay",
            Phase::SlowMember => "slow member",
            Phase::Bandwidth4Kib => "4 KiB puts",
            Phase::Bandwidth16Kib => "16 KiB puts",
            Phase::Bandwidth64Kib => "64 KiB puts",
            Phase::BandwidthSpread => "16 KiB, spread",
            Phase::FiveDelay0Ms => "0 ms, 5 copies",
            Phase::FiveDelay1Ms => "1 ms, 5 copies",
            Phase::FiveDelay20Ms => "20 ms, 5 copies",
            Phase::FiveBandwidth => "16 KiB, 5 copies",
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

    /// Returns true if the phase widens the clocks' error bound: it sets one, or it shapes the
    /// links, as all phases from [`Phase::Delay0Ms`] on do.
    pub(super) fn affects_clocks(self) -> bool {
        self.clock_bound_us().is_some() || self >= Phase::Delay0Ms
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
