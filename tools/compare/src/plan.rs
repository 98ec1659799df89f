//! The runs of one round, and the clusters that they share.
//!
//! A cluster takes longer to start than a run to measure. So scenarios that need the same
//! configuration form a *stage*, and run one after the other on the same two clusters. A scenario
//! that damages its cluster is the last of its stage.

use std::time::Duration;

use palisade_bench::{KeyLayout, Outage, Trial};
use palisade_client::{CommitProtocol, Mode};
use palisade_load::Workload;

use crate::{
    calibration::{BANDWIDTH_PROBE, MANY_CLIENTS, PROBES, PROXY_PROBE, Probe},
    options::CompareOptions,
    results::Phase::{self, *},
    scenario::{Links, Scenario},
};

/// The suffix of the second side's name, if a mode runs against itself.
pub(crate) const AGAIN: &str = " again";

const STAGES: [&[Phase]; 9] = [
    &[ClosedLoop, OpenLoop, Reads0, Reads50, Reads95, Reads100, Transfers, Kill],
    &[
        Delay0Ms,
        Delay1Ms,
        Delay20Ms,
        SlowMember,
        Bandwidth4Kib,
        Bandwidth16Kib,
        BandwidthSpread,
        Bandwidth64Kib,
    ],
    &[ModeSwitch],
    &[Pause],
    &[SlowDisk],
    &[Split],
    &[Clocks1Ms],
    &[Clocks5Ms],
    &[FiveDelay0Ms, FiveDelay1Ms, FiveDelay20Ms, FiveBandwidth],
];

const DEFAULT_PHASES: [Phase; 8] =
    [ClosedLoop, OpenLoop, Reads95, Transfers, Kill, Delay20Ms, Bandwidth16Kib, ModeSwitch];

/// The scenarios that need no fault, no proxy and no other configuration.
pub const RUNNING_PHASES: [Phase; 12] = [
    ClosedLoop,
    OpenLoop,
    Reads0,
    Reads50,
    Reads95,
    Reads100,
    Transfers,
    Delay0Ms,
    Bandwidth4Kib,
    Bandwidth16Kib,
    Bandwidth64Kib,
    BandwidthSpread,
];

/// The rounds that begin with the probes.
const PROBED_ROUNDS: u32 = 5;

/// The least time of a probe. The kernel counts CPU time in steps of 10 ms.
const PROBE_DURATION: Duration = Duration::from_millis(250);

/// The time of a run in a running cluster, whose nodes may be distant.
const RUNNING_DURATION: Duration = Duration::from_secs(1);

const WARM_UP: Duration = Duration::from_millis(150);

/// Syncs after which the disk of a node becomes slow: more than its start and the preload take.
const SLOW_AFTER_SYNCS: u64 = 1_000;

/// Clients on delayed links: so few that no put waits in a queue.
const FEW_CLIENTS: u32 = 4;

/// Bytes of values in flight on limited links. They keep a link busy, and delay a heartbeat by much
/// less than the failure detector allows.
const BYTES_IN_FLIGHT: usize = 384 << 10;

/// One run of a stage.
#[derive(Clone, Debug)]
pub(crate) struct Step {
    /// The cluster that it runs on: 0 or 1, or 2 for the probes beside two chains.
    pub(crate) side: usize,
    /// The mode as the results name it.
    pub(crate) mode_name: String,
    pub(crate) trial: Trial,
}

/// One repeat of every selected scenario.
pub(crate) struct Round<'a> {
    pub(crate) options: &'a CompareOptions,
    /// Counts from 1.
    pub(crate) number: u32,
    /// True if the cluster is not started for the comparison.
    pub(crate) is_running: bool,
}

impl Round<'_> {
    /// Returns the runs of each stage. No stage is empty.
    pub(crate) fn stages(&self) -> Vec<Vec<Step>> {
        let steps = |phases: &[Phase]| -> Vec<Step> {
            let selected = phases.iter().filter(|phase| self.includes(**phase));
            selected.flat_map(|phase| self.steps(*phase)).collect()
        };
        STAGES.into_iter().map(steps).filter(|steps| !steps.is_empty()).collect()
    }

    /// Returns the runs that calibrate the model, as stages that may be empty.
    pub(crate) fn probes(&self) -> [Vec<Step>; 2] {
        let like = |phase| self.trial(Scenario::of(phase), Mode::Raft);
        let mut trials = Vec::new();
        for Probe { name, workload, one_range, few_clients } in PROBES {
            trials.extend([few_clients, MANY_CLIENTS].map(|clients| Trial {
                name: name.to_owned(),
                workload,
                one_range,
                clients,
                ..like(ClosedLoop)
            }));
        }
        if self.is_running {
            let large = self.trial(
                Scenario {
                    links: Links::Limited { value_bytes: 32 << 10 },
                    ..Scenario::of(Bandwidth16Kib)
                },
                Mode::Raft,
            );
            trials.push(Trial { name: BANDWIDTH_PROBE.to_owned(), ..large });
        }
        let is_proxied =
            !self.is_running && (self.includes(Delay0Ms) || self.includes(FiveDelay0Ms));
        let proxied = is_proxied.then(|| Trial {
            name: PROXY_PROBE.to_owned(),
            clients: 1,
            ..like(Delay0Ms)
        });
        let side = if self.options.against_itself == Some(Mode::Chain) { 2 } else { 0 };
        let step = |trial: Trial| {
            let (keys, duration) = (trial.keys.max(2), PROBE_DURATION.max(trial.duration / 2));
            Step {
                side,
                mode_name: trial.mode_name(),
                trial: Trial { keys, duration, record: false, ..trial },
            }
        };
        [trials, Vec::from_iter(proxied)].map(|trials| {
            trials.into_iter().filter(|_| self.number <= PROBED_ROUNDS).map(step).collect()
        })
    }

    fn includes(&self, phase: Phase) -> bool {
        if self.is_running && !RUNNING_PHASES.contains(&phase) {
            return false;
        }
        let wanted = match self.options.only {
            Some(_) => self.options.only.as_slice(),
            None if self.options.full => &Phase::ALL,
            None => &DEFAULT_PHASES,
        };
        wanted.iter().any(|it| *it == phase || Scenario::of(*it).baseline() == Some(phase))
    }

    fn steps(&self, phase: Phase) -> Vec<Step> {
        let against_itself = self.options.against_itself;
        let [first, second] =
            self.options.modes().map(|mode| self.trial(Scenario::of(phase), mode));
        let mut trials = vec![(0, first.clone()), (1, second.clone())];
        if let (Some(read_percent @ 1..), None) = (phase.read_percent(), against_itself) {
            let workload = Workload::Mixed { read_percent, by_key: true };
            // Raft's run stays in the middle, next to both of its rivals.
            trials.insert(0, (1, Trial { workload, ..second }));
        }
        if self.number.is_multiple_of(2) {
            trials.reverse();
        }
        // A run without a rival gets no verdict, so one round of it is enough.
        let has_singles = self.number == 1 || self.options.only.is_some();
        match phase {
            ModeSwitch => trials.retain(|(side, _)| *side == 0 && has_singles),
            Transfers if has_singles && against_itself.is_none() => {
                if !self.is_running {
                    trials.push((1, Trial { mode: None, ..first.clone() }));
                }
                trials.push((0, Trial { protocol: CommitProtocol::Classic, ..first }));
            }
            _ => {}
        }
        let step = |(side, trial): (usize, Trial)| {
            let suffix = if side == 1 && against_itself.is_some() { AGAIN } else { "" };
            Step { side, mode_name: trial.mode_name() + suffix, trial }
        };
        trials.into_iter().map(step).collect()
    }

    fn trial(&self, scenario: Scenario, mode: Mode) -> Trial {
        let (options, phase) = (self.options, scenario.phase);
        let (clients, keys, value_bytes) = match scenario.links {
            Links::Loopback => (options.clients, options.keys, options.value_bytes),
            Links::Delayed(_) | Links::SlowMember => (FEW_CLIENTS, 64, options.value_bytes),
            Links::Limited { value_bytes } => {
                // All keys are written at once before the run, so their number is as limited.
                let clients = (BYTES_IN_FLIGHT / value_bytes) as u32;
                (clients, clients, value_bytes)
            }
        };
        let read_percent = phase.read_percent().unwrap_or(options.read_percent);
        Trial {
            name: format!("{} {}", phase.title(), self.number),
            phase,
            mode: Some(mode),
            layout: if phase == Split { KeyLayout::SplitUnderLoad } else { KeyLayout::Fixed },
            one_range: scenario.has_one_range(),
            workload: match scenario.links {
                Links::Loopback if phase == Transfers => Workload::Bank,
                Links::Loopback => Workload::Mixed { read_percent, by_key: false },
                _ => Workload::Put,
            },
            clients,
            rate: phase.is_open_loop().then_some(options.rate),
            value_bytes,
            keys,
            warm_up: WARM_UP,
            duration: self.duration(scenario),
            outage: matches!(phase, Kill | Pause)
                .then_some(Outage { node: options.kill, suspends: phase == Pause }),
            switches: phase == ModeSwitch,
            slow_disk: (phase == SlowDisk).then_some((options.kill, SLOW_AFTER_SYNCS)),
            seed: options.seed.wrapping_add(u64::from(self.number)),
            record: phase != Transfers,
            stop: options.stop.clone(),
            ..Trial::default()
        }
    }

    fn duration(&self, scenario: Scenario) -> Duration {
        let Some(asked) = self.options.duration.or(self.is_running.then_some(RUNNING_DURATION))
        else {
            return Duration::from_millis(match (scenario.links, scenario.phase) {
                (_, SlowDisk) => 3_000,
                (_, Pause | Split | ModeSwitch) => 1_500,
                (_, Kill) | (Links::Limited { .. }, _) => 1_000,
                (Links::Delayed(_), _) if scenario.replicas == 3 => 300,
                _ => 500,
            });
        };
        match scenario.phase {
            // The repair must end within the run.
            Kill | Pause | SlowDisk => (2 * asked).max(Duration::from_secs(1)),
            _ => asked,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;

    fn steps(options: &CompareOptions, number: u32) -> Vec<Step> {
        Round { options, number, is_running: false }.stages().concat()
    }

    #[test]
    fn each_phase_is_in_one_stage_whose_clusters_suit_it() {
        let (mut staged, mut all) = (STAGES.concat(), Phase::ALL);
        staged.sort();
        all.sort();
        assert_eq!(staged, all);
        for pair in STAGES.iter().flat_map(|stage| stage.windows(2)) {
            let [a, b] = [pair[0], pair[1]].map(Scenario::of);
            assert_eq!(a.replicas, b.replicas);
            assert_eq!(a.links == Links::Loopback, b.links == Links::Loopback);
        }
    }

    #[test]
    fn rivals_are_adjacent_and_take_turns_to_begin() {
        let options = CompareOptions { only: Some(Reads95), ..sample::options() };
        let names = |round| steps(&options, round).into_iter().map(|step| step.mode_name);
        assert!(names(1).eq(["chain CRAQ", "raft", "chain"]));
        assert!(names(2).eq(["chain", "raft", "chain CRAQ"]));
    }

    #[test]
    fn mode_against_itself_runs_the_same_trials_on_two_clusters() {
        let options = CompareOptions { against_itself: Some(Mode::Chain), ..sample::options() };
        for pair in steps(&options, 3).chunks(2) {
            let sides = [0, 1].map(|at| (pair[at].side, pair[at].mode_name.as_str()));
            assert_eq!(sides, [(0, "chain"), (1, "chain again")]);
            assert_eq!(format!("{:?}", pair[0].trial), format!("{:?}", pair[1].trial));
        }
    }

    #[test]
    fn delay_brings_its_baseline() {
        let options = CompareOptions { only: Some(Delay1Ms), ..sample::options() };
        let phases = steps(&options, 1).into_iter().map(|step| step.trial.phase);
        assert!(phases.eq([Delay0Ms, Delay0Ms, Delay1Ms, Delay1Ms]));
    }
}
