//! The threads that read tables.
//!
//! A shard reads many small parts at once, and a disk is fastest with many reads at a time. Each
//! thread waits for one. A checkpoint may read hundreds of parts at once, which should not
//! delay the reads of clients. So only two threads read in the background. They take such reads
//! first, because there may always be others.

use std::{
    fmt,
    fs::File,
    io::ErrorKind,
    ops::Range,
    os::unix::fs::FileExt,
    path::Path,
    sync::{Arc, OnceLock},
    thread,
};

use bytes::Bytes;
use crossbeam::channel::{Receiver, Sender, select_biased, unbounded};
use palisade_sync::Completions;
use rustix::io::Errno;

use crate::{
    WalError,
    manifest::TableMark,
    pages::{Pages, open_direct},
    slot_layout::SlotLayout,
};

/// Number of threads, and of reads at a time.
const THREADS: usize = 16;

/// Number of these that also read in the background.
const BACKGROUND_THREADS: usize = 2;

/// A file that may not exist yet, and stays open once it was opened.
#[derive(Debug)]
pub(crate) struct ReadFile {
    pub(crate) path: Arc<Path>,
    pub(crate) layout: SlotLayout,
    file: OnceLock<Arc<File>>,
}

/// Reads parts of a file. `I` identifies a read.
pub(crate) struct TableReaders<I> {
    file: Arc<ReadFile>,
    orders: Option<Senders<I>>,
    done: Arc<Done<I>>,
}

struct Order<I> {
    id: I,
    slot: u32,
    part: Range<u32>,
}

/// Where orders are sent.
struct Senders<I> {
    urgent: Sender<Order<I>>,
    background: Sender<Order<I>>,
}

/// Where a thread takes its orders.
struct Receivers<I> {
    urgent: Receiver<Order<I>>,
    /// `None` for a thread that takes none of these.
    background: Option<Receiver<Order<I>>>,
}

/// A read that was carried out: `None` is what the disk can't read. An error concerns all reads.
type Read<I> = Result<(I, Option<Bytes>), WalError>;

/// Where the threads put their results.
struct Done<I> {
    reads: Completions<Read<I>>,
    /// Wakes the thread that takes them.
    wake: Box<dyn Fn() + Send + Sync>,
}

impl<I: Send + 'static> TableReaders<I> {
    pub(crate) fn new(file: Arc<ReadFile>, wake: impl Fn() + Send + Sync + 'static) -> Self {
        let done = Arc::new(Done { reads: Completions::default(), wake: Box::new(wake) });
        Self { file, orders: None, done }
    }

    /// Starts to read a part of a slot. Reads that are not urgent use few of the threads.
    pub(crate) fn read(&mut self, id: I, slot: u32, part: Range<u32>, is_urgent: bool) {
        if self.orders.is_none() {
            self.orders = Some(self.start());
        }
        let Senders { urgent, background } = self.orders.as_ref().expect("it was just started");
        let orders = if is_urgent { urgent } else { background };
        // Fails if no thread could be started, which `take` returns.
        let _ = orders.send(Order { id, slot, part });
    }

    /// Returns true if a result waits. If not, the next one calls `wake`.
    pub(crate) fn has_read(&self) -> bool {
        !self.done.reads.is_empty()
    }

    /// Returns the result of a read, in any order.
    pub(crate) fn take(&mut self) -> Result<Option<(I, Option<Bytes>)>, WalError> {
        self.done.reads.pop().transpose()
    }

    fn start(&mut self) -> Senders<I> {
        let ((urgent, urgent_orders), (background, background_orders)) = (unbounded(), unbounded());
        for number in 0..THREADS {
            let (file, done) = (self.file.clone(), self.done.clone());
            let incoming = Receivers {
                urgent: urgent_orders.clone(),
                background: (number < BACKGROUND_THREADS).then(|| background_orders.clone()),
            };
            let thread = thread::Builder::new()
                .name(format!("palisade-read-{number}"))
                .spawn(move || carry_out(&file, &incoming, &done));
            // Not joined: a thread that calls `wake` may drop the last use of this file. It ends
            // when the orders do.
            let Err(error) = thread else { continue };
            if number == 0 {
                let error = WalError::io("start a thread to read", &self.file.path)(error);
                // No wake is needed: this is the thread that takes the results.
                self.done.reads.push(Err(error));
            }
            break;
        }
        Senders { urgent, background }
    }
}

impl<I> Receivers<I> {
    /// Waits for the next order. Returns `None` once the senders are dropped.
    fn next(&self) -> Option<Order<I>> {
        let Self { urgent, background } = self;
        let Some(background) = background else { return urgent.recv().ok() };
        select_biased! {
            recv(background) -> order => order.ok(),
            recv(urgent) -> order => order.ok(),
        }
    }
}

impl<I> fmt::Debug for TableReaders<I> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TableReaders").field("path", &self.file.path).finish_non_exhaustive()
    }
}

/// Carries out reads until their sender is dropped.
fn carry_out<I>(file: &ReadFile, orders: &Receivers<I>, done: &Done<I>) {
    let mut pages = Pages::default();
    while let Some(Order { id, slot, part }) = orders.next() {
        let read = match file.read(&mut pages, slot, &part) {
            Ok(read) => Ok((id, Some(read))),
            Err(error) if is_damage(&error) => Ok((id, None)),
            Err(error) => Err(error),
        };
        if done.reads.push(read) {
            (done.wake)();
        }
    }
}

/// Returns true if this part of the file is lost: the disk can't read it, it can't be decrypted, or
/// the file is too short or missing.
fn is_damage(error: &WalError) -> bool {
    let WalError::Io { source, .. } = error else { return false };
    matches!(source.kind(), ErrorKind::UnexpectedEof | ErrorKind::NotFound | ErrorKind::InvalidData)
        || source.raw_os_error() == Some(Errno::IO.raw_os_error())
}

impl ReadFile {
    pub(crate) fn new(path: Arc<Path>, layout: SlotLayout) -> Self {
        Self { path, layout, file: OnceLock::new() }
    }

    /// Returns the file, which the first successful call opens.
    pub(crate) fn open(&self) -> Result<&Arc<File>, WalError> {
        if let Some(file) = self.file.get() {
            return Ok(file);
        }
        let opened = open_direct(&self.path, File::options().read(true));
        let opened = opened.map_err(WalError::io("open", &self.path))?;
        Ok(self.file.get_or_init(|| Arc::new(opened)))
    }

    /// Returns true if the slot of a table holds something else. Damage in one place does not
    /// count: the reads of its rows report that.
    pub(crate) fn contradicts(&self, mark: TableMark) -> bool {
        let read = |part| self.read(&mut Pages::default(), mark.slot, &part);
        // A page that was never written is beyond the end, or can't be decrypted.
        let kinds = [ErrorKind::UnexpectedEof, ErrorKind::InvalidData];
        let is_blank = |part| match read(part) {
            Err(WalError::Io { source, .. }) => kinds.contains(&source.kind()),
            _ => false,
        };
        match read(0..mark.bytes) {
            Ok(content) => mark.contradicts(&content),
            Err(_) => is_blank(0..1) && is_blank(mark.bytes - 1..mark.bytes),
        }
    }

    /// Reads a part of a slot. `pages` are kept for the next one.
    pub(crate) fn read(
        &self,
        pages: &mut Pages,
        slot: u32,
        part: &Range<u32>,
    ) -> Result<Bytes, WalError> {
        let file = self.open()?;
        let Range { start, end } = self.layout.pages_of(slot, part);
        let pages = pages.take((end - start) as usize);
        let content = file.read_exact_at(pages, start).and_then(|()| {
            self.layout.content(slot, part, pages).ok_or(ErrorKind::InvalidData.into())
        });
        content.map_err(WalError::io("read", &self.path))
    }
}
