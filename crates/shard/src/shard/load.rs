//! Sends the load of a shard to the planner in range 0.

use palisade_clock::Now;
use palisade_wire::{ClusterVersion, Mode, RangeId};

use super::Shard;
use crate::{cluster::Decider, load::CpuTimes, protocol::range_messages::RangeMessage};

impl Shard {
    /// Returns true about seven times a second. A driver that measures CPU times then calls
    /// [`Shard::record_cpu_times`] before the next turn. Without them, the planner judges the shard
    /// by its units of work.
    #[inline]
    pub fn awaits_cpu_times(&self, now_us: u64) -> bool {
        self.meter.awaits_cpu_times(now_us)
    }

    /// Takes in the times at `now_us` on the monotonic clock.
    pub fn record_cpu_times(&mut self, times: CpuTimes, now_us: u64) {
        if self.meter.record_cpu_times(times, now_us) {
            self.cluster.record_throttling(now_us);
        }
    }

    /// Ends the interval of the load if that is due, and reports it while changes are automatic.
    /// Otherwise only an unfit shard reports, so that it receives no head and keeps no last copy.
    pub(super) fn measure_load(&mut self, now: Now) {
        let Self { meter, cluster, replicas, throttle, outbox, disk, config, .. } = self;
        meter.record_stall(|| throttle.stalls_writes(replicas, disk), now.monotonic_us);
        if !meter.end_interval(now.monotonic_us) {
            return;
        }
        self.warm_up.end_interval(meter.is_short_of_time());
        let is_automatic = cluster.ranges().layout().is_automatic();
        let decider = if is_automatic { Decider::Planner } else { Decider::Peer };
        let count = cluster.announced_leaderships(decider, replicas, throttle, outbox, now);
        let is_fit = count < u32::MAX && !self.requests.drain().hands_over();
        let has_chain = || replicas.iter().any(|(_, it)| it.descriptor.mode == Mode::Chain);
        let heads_spread = cluster.versions().cluster >= ClusterVersion::RECORDED_VERSIONS
            && config.rebuild_after_us < u64::MAX;
        let may_shrink = cluster.ranges().layout().replicas().is_some();
        if !is_automatic && (is_fit || !(may_shrink || heads_spread && has_chain())) {
            return;
        }
        let free_slots = disk.max_slots().saturating_sub(disk.used());
        let free_bytes = match (disk.max_slots(), config.memory_bytes) {
            // A database in memory has neither an SSTable file nor a limit.
            (0, u64::MAX) => u64::MAX,
            _ => u64::from(free_slots) * config.tables.table_bytes as u64,
        };
        let mut report = meter.report(replicas, is_fit.then_some(count), free_bytes);
        if report.may_split_by_load(&config.thresholds) {
            meter.add_borders(&mut report);
        }
        if cluster.versions().cluster < ClusterVersion::EXTENDED_LOAD {
            report.remove_extension();
        }
        let shards = config.nodes.iter().map(|node| usize::from(node.shards())).sum();
        let ranges = &cluster.ranges().ranges()[1..];
        // The planner multiplies the ranges by the members of one, which may have the fewest.
        let members = ranges.iter().take(shards).map(|known| known.members.len()).min();
        let copies = ranges.len() * members.unwrap_or(1);
        meter.add_middle_keys(
            &mut report,
            config.thresholds.split_bytes_with(copies, shards),
            replicas,
        );
        // No answer shows where the leader is, so reports take the ways of repeated messages.
        let tries = (now.monotonic_us / config.thresholds.report_us.max(1)) as u32;
        let message = RangeMessage::Load(report.to_bytes());
        self.lend(now).0.send_to_range(RangeId::CONTROL, RangeId::CONTROL, tries, message);
    }
}
