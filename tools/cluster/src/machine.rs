//! Faults of the clocks and the disk of one process, which can change while it runs.
//!
//! The process preloads `machine.c`, which wraps calls of the C library and shares a few numbers
//! with this process. So the program itself has no switch for these faults, and none needs root.
//! The library and the numbers are anonymous files, which end with this process.
//!
//! Left out: static programs, and disk operations through io_uring. [`FaultHits`] shows whether a
//! fault has reached the process.

use std::{
    env,
    fs::File,
    io::{self, Write},
    os::{fd::AsRawFd, unix::fs::FileExt},
    process,
    time::Duration,
};

use rustix::fs::{MemfdFlags, memfd_create};

const LIBRARY: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/machine.so"));

/// The shared numbers, in the order of `machine.c`.
#[derive(Clone, Copy)]
enum Field {
    HasFaultyDisk,
    ClockOffsetUs,
    SuspendedUs,
    DriftPpm,
    SyncDelayUs,
    IsDiskFull,
    OffsetReadings,
    DelayedSyncs,
    RefusedWrites,
}

const FIELD_BYTES: usize = size_of::<i64>();
const FIELDS: usize = Field::RefusedWrites as usize + 1;

/// How many calls the faults of a [`FaultyMachine`] have changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FaultHits {
    /// Readings of the wall clock that had an offset.
    pub offset_readings: u64,
    /// Syncs that were delayed.
    pub delayed_syncs: u64,
    /// Writes that failed with `ENOSPC`.
    pub refused_writes: u64,
}

/// The clocks and the disk of the processes that run in its environment. Healthy at first.
///
/// ```
/// let machine = palisade_cluster::FaultyMachine::new()?;
/// machine.set_clock_offset_us(-3_600_000_000);
/// std::process::Command::new("date").envs(machine.environment()).output()?;
/// assert!(machine.hits().offset_readings > 0);
/// # Ok::<_, std::io::Error>(())
/// ```
#[derive(Debug)]
pub struct FaultyMachine {
    library: File,
    fields: File,
}

impl FaultyMachine {
    /// Returns a machine whose clocks can fail. For its disk, see
    /// [`ClusterOptions::faulty_disks`](crate::ClusterOptions::faulty_disks).
    ///
    /// # Errors
    ///
    /// Returns the kernel's error if an anonymous file cannot be created.
    pub fn new() -> io::Result<Self> {
        let file_with = |bytes: &[u8]| {
            let mut file = File::from(memfd_create("palisade-machine", MemfdFlags::CLOEXEC)?);
            file.write_all(bytes).map(|()| file)
        };
        Ok(Self { library: file_with(LIBRARY)?, fields: file_with(&[0; FIELDS * FIELD_BYTES])? })
    }

    /// Returns the machine on which this process runs, or `None` if that is the real one.
    ///
    /// # Errors
    ///
    /// Returns the kernel's error if the process that has created the machine has ended.
    pub fn of_this_process() -> io::Result<Option<Self>> {
        let Some(path) = env::var_os("PALISADE_MACHINE") else { return Ok(None) };
        Ok(Some(Self {
            fields: File::options().read(true).write(true).open(path)?,
            ..Self::new()?
        }))
    }

    pub(crate) fn with_faulty_disk() -> io::Result<Self> {
        Self::new().inspect(|machine| machine.set(Field::HasFaultyDisk, 1))
    }

    /// Returns the variables that put a new process on this machine.
    pub fn environment(&self) -> [(&'static str, String); 2] {
        let path = |file: &File| format!("/proc/{}/fd/{}", process::id(), file.as_raw_fd());
        [("LD_PRELOAD", path(&self.library)), ("PALISADE_MACHINE", path(&self.fields))]
    }

    /// Steps the wall clock, so that it is this far ahead of the true one.
    pub fn set_clock_offset_us(&self, offset_us: i64) {
        self.set(Field::ClockOffsetUs, offset_us);
    }

    /// Advances the wall clock and the boot clock at once, as a suspension of the machine does.
    pub fn suspend(&self, duration: Duration) {
        let duration_us = duration.as_micros().try_into().unwrap_or(i64::MAX);
        let total_us = self.get(Field::SuspendedUs).cast_signed().saturating_add(duration_us);
        self.set(Field::SuspendedUs, total_us);
    }

    /// Makes the oscillator (`CLOCK_MONOTONIC_RAW`) fast, as if it had been since the boot. That
    /// steps it, so call this while no process runs.
    pub fn set_drift_ppm(&self, drift_ppm: i64) {
        self.set(Field::DriftPpm, drift_ppm);
    }

    /// Makes each sync take this much longer, including those that are waiting.
    pub fn set_sync_delay(&self, delay: Duration) {
        self.set(Field::SyncDelayUs, delay.as_micros().try_into().unwrap_or(i64::MAX));
    }

    /// While the disk is full, a positioned write that would extend a file fails with `ENOSPC`.
    /// Overwrites succeed, and deleting files frees no space.
    pub fn set_disk_full(&self, is_full: bool) {
        self.set(Field::IsDiskFull, is_full.into());
    }

    /// Returns the calls that were changed so far.
    pub fn hits(&self) -> FaultHits {
        FaultHits {
            offset_readings: self.get(Field::OffsetReadings),
            delayed_syncs: self.get(Field::DelayedSyncs),
            refused_writes: self.get(Field::RefusedWrites),
        }
    }

    fn set(&self, field: Field, value: i64) {
        let offset = field as u64 * FIELD_BYTES as u64;
        self.fields.write_all_at(&value.to_ne_bytes(), offset).expect("the page is in memory");
    }

    fn get(&self, field: Field) -> u64 {
        let (mut bytes, offset) = ([0; FIELD_BYTES], field as u64 * FIELD_BYTES as u64);
        self.fields.read_exact_at(&mut bytes, offset).expect("the page is in memory");
        u64::from_ne_bytes(bytes)
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Instant, SystemTime};

    use rustix::fs::{FallocateFlags, fallocate};

    use super::*;

    /// Runs itself again on the machine, and changes the faults from there.
    #[test]
    fn faults_begin_and_end_in_a_running_process() {
        let Some(machine) = FaultyMachine::of_this_process().unwrap() else {
            let machine = FaultyMachine::with_faulty_disk().unwrap();
            let mut this = process::Command::new(env::current_exe().unwrap());
            let output = this.arg("machine::tests").envs(machine.environment()).output().unwrap();
            assert!(output.status.success(), "{output:?}");
            let once = FaultHits { offset_readings: 1, delayed_syncs: 1, refused_writes: 1 };
            return assert_eq!(machine.hits(), once);
        };

        machine.set_clock_offset_us(-3_600_000_000);
        let stepped = SystemTime::now();
        machine.set_clock_offset_us(0);
        assert!(stepped.elapsed().unwrap().as_secs() >= 3_600);

        let file = tempfile::tempfile().unwrap();
        file.write_all_at(b"old", 0).unwrap();
        machine.set_disk_full(true);
        file.write_all_at(b"new", 0).unwrap();
        assert_eq!(file.write_all_at(b"more", 0).unwrap_err().kind(), io::ErrorKind::StorageFull);
        assert!(fallocate(&file, FallocateFlags::empty(), 0, 8_192).is_err());
        machine.set_disk_full(false);
        file.write_all_at(b"more", 0).unwrap();

        let (start, delay) = (Instant::now(), Duration::from_millis(25));
        machine.set_sync_delay(delay);
        file.sync_data().unwrap();
        assert!(start.elapsed() >= delay);
    }
}
