//! Locks that belong to one process, and that a forked child neither holds nor releases.
//!
//! `flock` locks belong to an open file, which a child shares with its parent. A child that unlocks
//! it would let a second process in. One that outlives its parent would keep all others out. So a
//! handler of `fork` closes these files in the child.

use std::{
    fs::File,
    io,
    os::fd::AsRawFd,
    process,
    sync::{
        Arc, Once,
        atomic::{AtomicI32, Ordering},
    },
};

use rustix::fs::{FlockOperation, flock};

const FREE: i32 = -1;

/// The descriptors of the locked files. The handler may take no lock, so these are atomics. A child
/// keeps any further ones open until it ends or calls `exec`.
static LOCKED: [AtomicI32; 1024] = [const { AtomicI32::new(FREE) }; 1024];

/// An exclusive lock on a file or directory, until this is dropped or the process ends.
#[derive(Debug)]
pub(crate) struct Lock {
    file: Arc<File>,
    /// Its entry in [`LOCKED`].
    entry: Option<&'static AtomicI32>,
    process_id: u32,
}

impl Lock {
    /// Locks a file.
    ///
    /// # Errors
    /// [`io::ErrorKind::WouldBlock`] if it is locked, or another error of the file system.
    pub(crate) fn take(file: File) -> io::Result<Self> {
        register_handler();
        let (descriptor, order) = (file.as_raw_fd(), Ordering::SeqCst);
        let entry =
            LOCKED.iter().find(|it| it.compare_exchange(FREE, descriptor, order, order).is_ok());
        let lock = Self { file: Arc::new(file), entry, process_id: process::id() };
        flock(&lock.file, FlockOperation::NonBlockingLockExclusive)?;
        Ok(lock)
    }

    pub(crate) fn file(&self) -> &Arc<File> {
        &self.file
    }

    /// Returns true in a child of the process that took the lock.
    pub(crate) fn is_inherited(&self) -> bool {
        self.process_id != process::id()
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        if self.is_inherited() {
            // The handler has closed the file, and its descriptor may be another file's by now.
            return std::mem::forget(self.file.clone());
        }
        // Closing the file is not enough: `posix_spawn` runs no handler, so its child has the file
        // open until `exec`. If this fails, the lock lasts until then.
        let _ = flock(&self.file, FlockOperation::Unlock);
        self.entry.inspect(|entry| entry.store(FREE, Ordering::SeqCst));
    }
}

#[expect(unsafe_code, reason = "handlers of `fork` have no safe interface")]
fn register_handler() {
    extern "C" fn close_in_child() {
        let descriptors = LOCKED.iter().map(|entry| entry.swap(FREE, Ordering::SeqCst));
        for descriptor in descriptors.filter(|descriptor| *descriptor != FREE) {
            // SAFETY: a listed descriptor is open, and its `Lock` never closes it in a child.
            unsafe { libc::close(descriptor) };
        }
    }
    static REGISTERED: Once = Once::new();
    // SAFETY: the handler uses only atomics and `close`, which are async-signal-safe. The call
    // fails only without memory, and a child then keeps the files open.
    REGISTERED.call_once(|| _ = unsafe { libc::pthread_atfork(None, None, Some(close_in_child)) });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_is_free_once_dropped_although_a_child_has_it_open() {
        let path = tempfile::NamedTempFile::new().unwrap();
        let take = || Lock::take(File::open(path.path()).unwrap());
        let first = take().unwrap();
        assert_eq!(take().unwrap_err().kind(), io::ErrorKind::WouldBlock);
        let of_child = first.file.try_clone().unwrap();
        drop(first);
        take().unwrap();
        drop(of_child);
    }
}
