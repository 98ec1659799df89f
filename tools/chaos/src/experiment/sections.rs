//! The sections of an experiment's file, and their defaults.

use palisade_cluster::{
    ModeConfig,
    nemesis::{Time, TimedFault},
};
use serde::{Deserialize, Serialize};

/// The whole file. The checks refuse the empty defaults, with better messages than the parser's.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct Definition {
    pub(crate) name: String,
    pub(crate) hypothesis: String,
    pub(crate) duration: Time,
    pub(crate) cluster: ClusterSection,
    pub(crate) load: Load,
    pub(crate) steady_state: SteadyState,
    pub(crate) expect: Expectations,
    pub(crate) faults: Vec<TimedFault>,
    pub(crate) rollback: Option<Rollback>,
}

impl Default for Definition {
    fn default() -> Self {
        Self {
            name: String::new(),
            hypothesis: String::new(),
            duration: Time::from_ms(10_000),
            cluster: ClusterSection::default(),
            load: Load::default(),
            steady_state: SteadyState::default(),
            expect: Expectations::default(),
            faults: Vec::new(),
            rollback: None,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct ClusterSection {
    pub(crate) nodes: u16,
    pub(crate) shards: u16,
    pub(crate) ranges: u16,
    pub(crate) mode: ModeConfig,
    pub(crate) rebuild_after_s: u64,
    pub(crate) peer_round_trip_ms: u16,
    #[cfg(feature = "planted-faults")]
    pub(crate) planted_fault: Option<palisade_cluster::FaultConfig>,
}

impl Default for ClusterSection {
    fn default() -> Self {
        Self {
            nodes: 3,
            shards: 1,
            ranges: 6,
            mode: ModeConfig::Mixed,
            rebuild_after_s: 300,
            peer_round_trip_ms: 0,
            #[cfg(feature = "planted-faults")]
            planted_fault: None,
        }
    }
}

/// Two open loops: puts and gets of single keys, and transactions over lists. Rates are per second.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct Load {
    pub(crate) rate: u64,
    pub(crate) read_percent: u32,
    pub(crate) transaction_rate: u64,
    pub(crate) keys: u32,
    pub(crate) value_bytes: u32,
    pub(crate) timeout: Time,
    pub(crate) seed: u64,
}

impl Default for Load {
    fn default() -> Self {
        Self {
            rate: 600,
            read_percent: 50,
            transaction_rate: 30,
            keys: 600,
            value_bytes: 256,
            timeout: Time::from_ms(2_000),
            seed: 1,
        }
    }
}

/// In each range and each window, `percent` of the operations succeed within `latency`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct SteadyState {
    pub(crate) latency: Time,
    pub(crate) percent: f64,
}

impl Default for SteadyState {
    fn default() -> Self {
        Self { latency: Time::from_ms(250), percent: 90.0 }
    }
}

/// The part of the hypothesis that differs between experiments, in a form that can be checked.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct Expectations {
    pub(crate) recover_within: Time,
    pub(crate) repair_within: Time,
    pub(crate) may_need_person: bool,
    pub(crate) may_spread: bool,
}

impl Default for Expectations {
    fn default() -> Self {
        Self {
            recover_within: Time::from_ms(3_000),
            repair_within: Time::from_ms(60_000),
            may_need_person: false,
            may_spread: false,
        }
    }
}

/// Ends the faults that have no `until`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Rollback {
    pub(crate) at: Time,
}
