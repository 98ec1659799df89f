//! Starts the executor glommio, and syncs the files of a log with it.

use std::{io, path::Path, time::Duration};

use glommio::{
    GlommioError, Latency, LocalExecutorBuilder, Shares,
    io::{BufferedFile, DmaFile, OpenOptions},
};
use palisade_wal::lock_for_writes;
use rustix::process::{Resource, getrlimit};

/// Preempt timer of glommio. It is set so high that it never fires.
///
/// HAZARD: glommio can sleep with runnable tasks. If an executor loses its core for longer
/// than its preempt timer just before it runs its tasks, it runs none, concludes that none is
/// runnable, and sleeps until an event wakes it. If no further event comes, it sleeps for ever.
/// This was seen at a start, and under load on a machine with fewer cores than threads.
///
/// The timer is not needed here: completions of tasks of a latency class arrive in a ring that
/// interrupts long runs, and no task here runs long.
const PREEMPT_TIMER: Duration = Duration::from_secs(3600);

/// Memory that glommio registers for its rings, in bytes. The log does not use it.
const RING_MEMORY_BYTES: usize = 1 << 20;

/// The lowest limit of locked memory that glommio accepts, in bytes.
const MIN_LOCKED_BYTES: u64 = 512 * 1024;

/// Runs a task and all that it spawns on the current thread, until the task ends.
pub(super) fn run<T: 'static>(main: impl Future<Output = T> + 'static) -> io::Result<T> {
    // Glommio checks this too, but its error has neither a number nor a readable text.
    if getrlimit(Resource::Memlock).current.is_some_and(|bytes| bytes < MIN_LOCKED_BYTES) {
        return Err(io::Error::from_raw_os_error(libc::ENOMEM));
    }
    let builder = LocalExecutorBuilder::default().preempt_timer(PREEMPT_TIMER);
    Ok(builder.io_memory(RING_MEMORY_BYTES).make()?.run(async {
        // In the default latency class, tasks run late when the executor is busy.
        let latency = Latency::Matters(PREEMPT_TIMER);
        let tasks = glommio::executor().create_task_queue(Shares::Static(1000), latency, "shard");
        glommio::spawn_local_into(main, tasks).expect("the task queue was made just now").await
    }))
}

/// Runs a call that blocks on another thread.
pub(super) async fn run_blocking<T: Send + 'static>(
    call: impl FnOnce() -> T + Send + 'static,
) -> T {
    glommio::executor().spawn_blocking(call).await
}

/// Converts an error, and keeps its number. The conversion of glommio drops that.
fn with_number(error: GlommioError<()>) -> io::Error {
    error.raw_os_error().map_or_else(|| error.into(), io::Error::from_raw_os_error)
}

/// A segment of a log.
#[derive(Debug)]
pub(super) enum File {
    Direct(DmaFile),
    /// On a file system without direct writes.
    Buffered(BufferedFile),
}

impl File {
    pub(super) async fn open(path: &Path) -> io::Result<Self> {
        let mut options = OpenOptions::new();
        options.read(true).write(true).custom_flags(libc::O_DSYNC);
        match options.dma_open(path).await.map_err(with_number) {
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => {
                Ok(Self::Buffered(options.buffered_open(path).await.map_err(with_number)?))
            }
            opened => opened.inspect(|file| lock_for_writes(file)).map(Self::Direct),
        }
    }

    /// Writes `len` bytes, which `fill` copies, at a position.
    pub(super) async fn write(
        &self,
        len: usize,
        fill: impl FnOnce(&mut [u8]),
        position: u64,
    ) -> io::Result<()> {
        let written = match self {
            Self::Direct(file) => {
                let mut bytes = file.alloc_dma_buffer(len);
                fill(bytes.as_bytes_mut());
                file.write_at(bytes, position).await?
            }
            Self::Buffered(file) => {
                let mut bytes = vec![0; len];
                fill(&mut bytes);
                file.write_at(bytes, position).await?
            }
        };
        if written == len { Ok(()) } else { Err(io::ErrorKind::WriteZero.into()) }
    }

    pub(super) async fn close(self) -> io::Result<()> {
        match self {
            Self::Direct(file) => Ok(file.close().await?),
            Self::Buffered(file) => Ok(file.close().await?),
        }
    }
}
