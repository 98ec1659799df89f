//! Empties the end of the SSTable file, one range after the other, and truncates it.

use palisade_storage::{Disk, JobState, Task};
use palisade_wire::RangeId;

use crate::{replica::Replica, replicas::Replicas};

/// A truncation of the SSTable file in progress.
#[derive(Debug)]
pub(super) struct Truncation {
    /// Free slots that the file keeps beyond its least size.
    spare_slots: u32,
    /// SSTables move into the first this many slots.
    kept_slots: u32,
    /// The range whose SSTables move next.
    range: RangeId,
    /// How many more SSTables may move. Flushes may fill the end of the file again and again.
    left_tables: usize,
}

impl Truncation {
    pub(super) fn new(spare_slots: u32, disk: &Disk) -> Self {
        let kept_slots = disk.least_slots().saturating_add(spare_slots);
        Self { spare_slots, kept_slots, range: RangeId::CONTROL, left_tables: disk.used() as usize }
    }

    /// Takes the next step. Returns true once the truncation is requested.
    pub(super) fn advance(&mut self, replicas: &mut Replicas, disk: &mut Disk) -> bool {
        // A snapshot may never arrive, and requests the slots for each of its parts itself.
        let needs_slots = |it: &Replica| {
            it.engine().jobs().flush.is_running()
                || it.engine().jobs().merge == JobState::LacksSlots
        };
        if replicas.values().any(needs_slots) || disk.is_growing() || disk.awaits_log() {
            return false;
        }
        let needed_slots = disk.least_slots().saturating_add(self.spare_slots);
        self.kept_slots = self.kept_slots.min(needed_slots);
        while let Some((range, replica)) = replicas.first_from(self.range) {
            let is_moving = replica.engine().jobs().is_relocating && replica.can_take_checkpoint();
            if is_moving || replica.is_taking_checkpoint() {
                return false;
            }
            let tables = match self.left_tables > 0 && replica.can_take_checkpoint() {
                true => replica
                    .engine_mut()
                    .start(Task::Relocation { kept_slots: self.kept_slots }, disk),
                false => 0,
            };
            if tables > 0 {
                self.left_tables = self.left_tables.saturating_sub(tables);
                replicas.activate(range);
                return false;
            }
            self.range = RangeId(range.0 + 1);
        }
        disk.truncate(needed_slots);
        true
    }
}
