//! Measures the memory of SQL, by an arena of jemalloc that only its threads use.
//!
//! The allocator counts the pages of each arena anyway, so no allocation costs more. The count has
//! whole pages, with their gaps, and it is right whichever thread frees a value.

use std::{
    ffi::{CStr, CString},
    ptr,
    sync::LazyLock,
};

use palisade_commands::MemoryMeter;

pub(crate) const METER: MemoryMeter = MemoryMeter { add_thread, used_bytes };

/// The allocator keeps freed pages for ten seconds, in which large statements may free many times
/// the budget. A measurement returns them to the system if they exceed this.
const MAX_DIRTY_BYTES: usize = 32 << 20;

static ARENA: LazyLock<Arena> = LazyLock::new(Arena::create);

struct Arena {
    index: u32,
    /// The names of its pages in use, of the freed ones that it keeps, and of their release.
    active_pages: CString,
    dirty_pages: CString,
    purge: CString,
    page_bytes: usize,
}

impl Arena {
    fn create() -> Self {
        let index: u32 = control(c"arenas.create", None);
        let name = |pattern: &str| {
            CString::new(pattern.replace("{}", &index.to_string())).expect("it has no zero byte")
        };
        Self {
            index,
            active_pages: name("stats.arenas.{}.pactive"),
            dirty_pages: name("stats.arenas.{}.pdirty"),
            purge: name("arena.{}.purge"),
            page_bytes: control(c"arenas.page", None),
        }
    }
}

fn add_thread() {
    control(c"thread.arena", Some(ARENA.index));
}

fn used_bytes() -> usize {
    let Arena { active_pages, dirty_pages, purge, page_bytes, .. } = &*ARENA;
    // The statistics are those of the last epoch.
    control(c"epoch", Some(1_u64));
    if control::<usize>(dirty_pages, None) * page_bytes > MAX_DIRTY_BYTES {
        command(purge);
    }
    control::<usize>(active_pages, None) * page_bytes
}

/// Returns a number of the allocator, and replaces it if there is a new one.
#[allow(unsafe_code, reason = "jemalloc has only this interface")]
fn control<T: Copy + Default>(name: &CStr, mut new: Option<T>) -> T {
    let (mut old, mut old_bytes) = (T::default(), size_of::<T>());
    let (new, new_bytes) =
        new.as_mut().map_or((ptr::null_mut(), 0), |new| (ptr::from_mut(new), old_bytes));
    // SAFETY: The name ends with a zero byte. Each pointer is null, or valid for the size beside
    // it, and jemalloc refuses a size that is not that of its number. All callers use integers, for
    // which any bytes are valid.
    let status = unsafe {
        tikv_jemalloc_sys::mallctl(
            name.as_ptr(),
            (&raw mut old).cast(),
            &raw mut old_bytes,
            new.cast(),
            new_bytes,
        )
    };
    assert_eq!(status, 0, "jemalloc has {name:?}");
    old
}

#[allow(unsafe_code, reason = "jemalloc has only this interface")]
fn command(name: &CStr) {
    let none = ptr::null_mut();
    // SAFETY: The name ends with a zero byte, and a command takes no other argument.
    let status = unsafe { tikv_jemalloc_sys::mallctl(name.as_ptr(), none, none.cast(), none, 0) };
    assert_eq!(status, 0, "jemalloc has {name:?}");
}
