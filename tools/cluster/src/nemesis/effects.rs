//! Brings the processes, machines and links of a cluster into the state that faults demand.

use std::{
    os::unix::process::ExitStatusExt,
    process::ExitStatus,
    time::{Duration, Instant},
};

use super::{fault::Fault, target::Target, timeline::Timeline};
use crate::{Cluster, ClusterError, FaultHits, LinkShape, Signal};

/// How long a restart waits for the end of a node that was stopped, before it kills the node.
const STOP_TIMEOUT: Duration = Duration::from_secs(20);

/// Of several faults on one process, the last in this order decides.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Process {
    #[default]
    Running,
    Suspended,
    Stopped,
    Killed,
}

/// The sum of the faults on one node.
#[derive(Debug, Default)]
struct NodeState {
    process: Process,
    bytes_per_s: Option<u64>,
    sync_delay: Duration,
    is_disk_full: bool,
    clock_offset_us: i64,
}

impl NodeState {
    fn with(mut self, target: &Target<'_>) -> Self {
        match *target.fault {
            Fault::Kill { .. } => self.process = Process::Killed,
            Fault::Stop { .. } => self.process = self.process.max(Process::Stopped),
            Fault::Suspend { .. } => self.process = self.process.max(Process::Suspended),
            Fault::Bandwidth { bytes_per_s, .. } => {
                self.bytes_per_s = Some(self.bytes_per_s.unwrap_or(u64::MAX).min(bytes_per_s));
            }
            Fault::SlowDisk { by, .. } => self.sync_delay += by.0,
            Fault::FullDisk { .. } => self.is_disk_full = true,
            Fault::StepClock { by, .. } => {
                self.clock_offset_us = self.clock_offset_us.saturating_add(by.us);
            }
            _ => {}
        }
        self
    }
}

fn shape_with(mut shape: LinkShape, target: &Target<'_>) -> LinkShape {
    match *target.fault {
        Fault::Partition { .. } | Fault::Cut { .. } => shape.is_cut = true,
        Fault::Delay { by, .. } => shape.delay += by.0,
        Fault::Loss { percent, .. } => shape.loss += (1.0 - shape.loss) * percent / 100.0,
        _ => {}
    }
    shape
}

pub(super) struct Effects<'a> {
    cluster: &'a mut Cluster,
    timeline: &'a Timeline<'a>,
    /// The state into which each process was last brought.
    processes: Vec<Process>,
    /// Until a fault concerns more than a process, links and machines keep their own settings.
    sets_environment: bool,
}

impl<'a> Effects<'a> {
    pub(super) fn new(cluster: &'a mut Cluster, timeline: &'a Timeline<'a>) -> Self {
        Self {
            processes: vec![Process::Running; cluster.nodes().into()],
            cluster,
            timeline,
            sets_environment: false,
        }
    }

    pub(super) fn cluster(&self) -> &Cluster {
        self.cluster
    }

    /// Applies exactly these faults, and ends all others.
    pub(super) async fn apply<'t>(
        &mut self,
        active: impl Iterator<Item = &'t Target<'t>> + Clone,
    ) -> Result<(), ClusterError> {
        let (nodes, network) = (self.cluster.nodes(), self.cluster.network());
        assert!(network.is_some() || active.clone().all(|it| it.links.is_empty()), "no proxies");
        self.sets_environment |= active.clone().any(|it| {
            !matches!(it.fault, Fault::Kill { .. } | Fault::Stop { .. } | Fault::Suspend { .. })
        });
        for node in 0..nodes {
            let on_node = active.clone().filter(|target| target.nodes.contains(&node));
            let state = on_node.fold(NodeState::default(), NodeState::with);
            if self.sets_environment
                && let Some(network) = &network
            {
                network.set_bandwidth(node, state.bytes_per_s);
                for to in 0..nodes {
                    let on_link = active.clone().filter(|it| it.links.contains(&(node, to)));
                    let shape = on_link.fold(LinkShape::default(), shape_with);
                    network.change_link(node, to, |link| *link = shape);
                }
            }
            if self.sets_environment
                && let Some(machine) = self.cluster.machine(node)
            {
                machine.set_sync_delay(state.sync_delay);
                machine.set_disk_full(state.is_disk_full);
                machine.set_clock_offset_us(state.clock_offset_us);
            }
            self.set_process(node, state.process).await?;
        }
        Ok(())
    }

    async fn set_process(&mut self, node: u16, wanted: Process) -> Result<(), ClusterError> {
        let before = std::mem::replace(&mut self.processes[usize::from(node)], wanted);
        match (before >= Process::Stopped, wanted >= Process::Stopped) {
            _ if before == wanted => return Ok(()),
            (true, false) => self.restart(node).await?,
            // The restart would hide this.
            (false, true) if !self.cluster.is_running(node) => {
                self.timeline.record_crash(self.cluster, node, "has ended by itself");
                self.cluster.kill(node)?;
            }
            _ => {}
        }
        let signals: &[_] = match wanted {
            Process::Running => &[Signal::CONT],
            Process::Suspended => &[Signal::STOP],
            Process::Stopped => &[Signal::TERM, Signal::CONT],
            Process::Killed => &[Signal::KILL],
        };
        signals.iter().try_for_each(|signal| self.cluster.signal(node, *signal))
    }

    /// Does not block the thread, on which the caller may have other tasks.
    async fn restart(&mut self, node: u16) -> Result<(), ClusterError> {
        let start = Instant::now();
        while self.cluster.is_running(node) && start.elapsed() < STOP_TIMEOUT {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        if self.cluster.is_running(node) {
            let how = format!("did not stop within {STOP_TIMEOUT:?}");
            self.timeline.record_crash(self.cluster, node, &how);
        } else if let Some(status) = self.cluster.exit_status(node).filter(|it| !is_planned(*it)) {
            self.timeline.record_crash(self.cluster, node, &format!("failed to stop ({status})"));
        }
        self.cluster.kill(node)?;
        self.cluster.start_node(node)
    }
}

/// Returns true if a fault explains the status. A node that is starting does not catch SIGTERM yet.
fn is_planned(status: ExitStatus) -> bool {
    let sent = [Signal::KILL, Signal::TERM].map(|signal| Some(signal.as_raw()));
    status.success() || sent.contains(&status.signal())
}

/// Returns how many calls of the target's nodes its kind of fault has changed, if that is counted.
pub(super) fn hits(cluster: &Cluster, target: &Target<'_>) -> Option<u64> {
    let count: fn(FaultHits) -> u64 = match target.fault {
        Fault::SlowDisk { .. } => |hits| hits.delayed_syncs,
        Fault::FullDisk { .. } => |hits| hits.refused_writes,
        Fault::StepClock { .. } => |hits| hits.offset_readings,
        _ => return None,
    };
    Some(target.nodes.iter().filter_map(|node| Some(count(cluster.machine(*node)?.hits()))).sum())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ClusterOptions;
    use crate::nemesis::EventKind;

    #[tokio::test]
    async fn restart_reports_a_node_whose_stop_has_failed() {
        for (program, crashes) in [("true", 0), ("false", 1)] {
            let options = ClusterOptions { nodes: 1, ..ClusterOptions::new(program.into()) };
            let mut cluster = Cluster::start(options).unwrap();
            let timeline = Timeline::start(&|event| assert_eq!(event.kind, EventKind::Crash));
            Effects::new(&mut cluster, &timeline).restart(0).await.unwrap();
            assert_eq!(timeline.into_events().len(), crashes);
        }
    }
}
