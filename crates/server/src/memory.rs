//! How much memory a node may use, and how it is allocated.

use std::ffi::CStr;

use rustix::system::sysinfo;

use crate::control_groups::ControlGroups;

/// Gives values slabs of 16 pages. Random overwrites free one value in each of many slabs, and
/// jemalloc keeps those slabs in a heap. With small slabs, nearly every put searches that heap.
pub const JEMALLOC_SETTINGS: &CStr = c"slab_sizes:64-4096:16";

/// Returns the default of `memory_limit_bytes`: half of the memory of the machine, the container or
/// the service.
pub fn default_row_memory_bytes() -> u64 {
    available_bytes() / 2
}

/// Returns how much memory the machine has, or the container or service that this process runs in,
/// in bytes.
pub(crate) fn available_bytes() -> u64 {
    let machine = sysinfo();
    let machine_bytes = machine.totalram.saturating_mul(u64::from(machine.mem_unit).max(1));
    ControlGroups::own().memory_limit_bytes().map_or(machine_bytes, |it| it.min(machine_bytes))
}
