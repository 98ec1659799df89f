//! Counts the instructions, allocations and copied bytes of all threads of the process.
#![allow(unsafe_code, reason = "replaces functions of the C library, and forks")]

use std::{
    alloc::{GlobalAlloc, Layout},
    fs, io, ptr,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
};

use libc::c_void;
use tikv_jemallocator::Jemalloc;

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

// SAFETY: jemalloc defines this symbol weakly, as a pointer to a string that ends with a zero byte.
// A reference to its first byte has that layout, and no other crate defines the symbol.
#[unsafe(export_name = "_rjem_malloc_conf")]
static SETTINGS: &u8 = &palisade_server::JEMALLOC_SETTINGS.to_bytes_with_nul()[0];

/// The files in which the readings before and after a run leave their profiles.
pub(crate) const PROFILES: [&str; 2] = ["before", "after"];

static ALLOCATIONS: AtomicU64 = AtomicU64::new(0);
static COPIED_BYTES: AtomicU64 = AtomicU64::new(0);

/// The counters at one moment.
pub(crate) struct Counters {
    /// Includes reallocations.
    pub(crate) allocations: u64,
    /// By `memcpy` and `memmove`. The compiler inlines short copies of a fixed size.
    pub(crate) copied_bytes: u64,
    /// The file in which cachegrind has left the instructions so far.
    profile: &'static str,
}

impl Counters {
    /// Reads the counters. The process must run under cachegrind, which must write the profile of
    /// each process to a file that is named by its id, in the working directory.
    pub(crate) fn read(profile: &'static str) -> io::Result<Self> {
        let (allocations, copied_bytes) = (ALLOCATIONS.load(Relaxed), COPIED_BYTES.load(Relaxed));
        fs::rename(fork_and_exit()?.to_string(), profile)?;
        Ok(Self { allocations, copied_bytes, profile })
    }

    /// Returns the instructions up to the reading. This takes many itself, so call it last.
    pub(crate) fn instructions(&self) -> io::Result<u64> {
        let profile = fs::read_to_string(self.profile)?;
        let summary = profile.lines().find_map(|line| line.strip_prefix("summary: "));
        let total = summary.and_then(|total| total.trim().parse().ok());
        total.ok_or_else(|| io::Error::other("the profile of cachegrind has no total"))
    }
}

/// Returns the id of a child that has ended. Cachegrind writes a profile only when a process ends,
/// and a child inherits the counts of its parent.
fn fork_and_exit() -> io::Result<libc::pid_t> {
    // SAFETY: the child only calls `_exit`, which is safe after a fork of a process with threads.
    // `waitpid` accepts a null pointer for the status.
    unsafe {
        match libc::fork() {
            0 => libc::_exit(0),
            child if child > 0 && libc::waitpid(child, ptr::null_mut(), 0) == child => Ok(child),
            _ => Err(io::Error::last_os_error()),
        }
    }
}

/// The allocator of a node.
struct CountingAllocator;

// SAFETY: each call goes to jemalloc unchanged, and its caller keeps the same contract.
unsafe impl GlobalAlloc for CountingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        ALLOCATIONS.fetch_add(1, Relaxed);
        // SAFETY: see above.
        unsafe { Jemalloc.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        ALLOCATIONS.fetch_add(1, Relaxed);
        // SAFETY: see above.
        unsafe { Jemalloc.alloc_zeroed(layout) }
    }

    unsafe fn realloc(&self, memory: *mut u8, layout: Layout, bytes: usize) -> *mut u8 {
        ALLOCATIONS.fetch_add(1, Relaxed);
        // SAFETY: see above.
        unsafe { Jemalloc.realloc(memory, layout, bytes) }
    }

    unsafe fn dealloc(&self, memory: *mut u8, layout: Layout) {
        // SAFETY: see above.
        unsafe { Jemalloc.dealloc(memory, layout) }
    }
}

unsafe extern "C" {
    fn __real_memcpy(to: *mut c_void, from: *const c_void, bytes: usize) -> *mut c_void;
    fn __real_memmove(to: *mut c_void, from: *const c_void, bytes: usize) -> *mut c_void;
}

// SAFETY: `--wrap` reserves the name for a function with the signature of the wrapped one.
#[unsafe(no_mangle)]
unsafe extern "C" fn __wrap_memcpy(
    to: *mut c_void,
    from: *const c_void,
    bytes: usize,
) -> *mut c_void {
    COPIED_BYTES.fetch_add(bytes as u64, Relaxed);
    // SAFETY: the caller keeps the contract of `memcpy`.
    unsafe { __real_memcpy(to, from, bytes) }
}

// SAFETY: `--wrap` reserves the name for a function with the signature of the wrapped one.
#[unsafe(no_mangle)]
unsafe extern "C" fn __wrap_memmove(
    to: *mut c_void,
    from: *const c_void,
    bytes: usize,
) -> *mut c_void {
    COPIED_BYTES.fetch_add(bytes as u64, Relaxed);
    // SAFETY: the caller keeps the contract of `memmove`.
    unsafe { __real_memmove(to, from, bytes) }
}
