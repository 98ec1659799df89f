//! The program's allocator and its settings.

use tikv_jemallocator::Jemalloc;

/// Under glibc's allocator, a thread's heap grows by one page and one system call at a time, and
/// mixes long-lived memory of a shard with short-lived memory. Each put cost a node a fifth more.
/// A thread of jemalloc returns free memory to the system: in a turn, that took up to 7 ms.
#[global_allocator]
static ALLOCATOR: Jemalloc = Jemalloc;

/// The variable `_RJEM_MALLOC_CONF` overrides these settings.
// SAFETY: jemalloc defines this symbol weakly, as a pointer to a string that ends with a zero byte.
// A reference to its first byte has that layout, and no other crate defines the symbol.
#[allow(unsafe_code, reason = "jemalloc reads its settings before `main`")]
#[unsafe(export_name = "_rjem_malloc_conf")]
static SETTINGS: &u8 = &palisade_server::JEMALLOC_SETTINGS.to_bytes_with_nul()[0];
