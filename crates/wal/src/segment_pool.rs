//! Creates, reuses and removes the files of a log, so that an append finds its next segment ready.

use std::{
    collections::{BTreeSet, VecDeque},
    path::{Path, PathBuf},
};

use crate::{
    LogOptions, WalError,
    mapping::MappedPages,
    monitor::ShardMonitor,
    open::add_path,
    segment::{Filling, Segment},
    spare::{Order, SpareSegments},
};

/// The source of the segment that is being prepared: a new file or an old one.
#[derive(Debug)]
enum Preparing {
    New(PathBuf),
    Old(PathBuf),
    /// A new file that is not needed yet, so that the disk can't be full when it is.
    Reserve(PathBuf),
}

/// The spare files of a log.
#[derive(Debug)]
pub(crate) struct SegmentPool {
    spares: SpareSegments,
    dir: PathBuf,
    /// Files to reuse.
    idle: Vec<PathBuf>,
    /// Prepared segments, to be started next.
    blanks: VecDeque<Segment>,
    /// The source of the segment that is being prepared, if any.
    preparing: Option<Preparing>,
    /// Why the last preparation failed, until this is returned to a caller.
    failure: Option<WalError>,
    /// The same for a file that is only to be kept.
    reserve_failure: Option<WalError>,
    /// True if the last preparation failed.
    has_failed: bool,
    /// True if it failed because the process is out of open files or of memory.
    lacks_resources: bool,
    /// The files that exist or are ordered, except those that are being removed.
    paths: BTreeSet<PathBuf>,
    /// No file is created beyond this number. A log whose limit was lowered may have more.
    max_files: u64,
    /// Number of segments to keep prepared.
    segments_ahead: usize,
}

impl SegmentPool {
    /// Starts the thread that prepares segments. `paths` has all files of the log, and `idle` those
    /// that hold nothing needed.
    pub(crate) fn new(
        dir: &Path,
        options: &LogOptions,
        monitor: Option<ShardMonitor>,
        paths: BTreeSet<PathBuf>,
        idle: Vec<PathBuf>,
    ) -> Result<Self, WalError> {
        Ok(Self {
            spares: SpareSegments::start(dir, options, monitor)?,
            dir: dir.to_owned(),
            idle,
            blanks: VecDeque::new(),
            preparing: None,
            failure: None,
            reserve_failure: None,
            has_failed: false,
            lacks_resources: false,
            paths,
            max_files: options.max_segments(),
            segments_ahead: options.segments_ahead(),
        })
    }

    /// Waits for the first segment of an empty log.
    pub(crate) fn take_first(&mut self, filling: Filling) -> Result<Segment, WalError> {
        let create = || Order::Create(add_path(&self.dir, &mut self.paths), filling);
        self.spares.order(self.idle.pop().map_or_else(create, Order::Recycle));
        self.spares.take()
    }

    /// Waits for the segments ahead, so that a full disk is noticed before the first record.
    pub(crate) fn fill(&mut self) {
        self.keep_spare();
        while let Some(preparing) = self.preparing.take() {
            let prepared = self.spares.take();
            self.take_in(preparing, prepared);
        }
    }

    /// Takes in the segment that was prepared. Returns each failure once.
    pub(crate) fn poll(&mut self) -> Result<(), WalError> {
        self.take_in_spare();
        self.failure.take().or(self.reserve_failure.take()).map_or(Ok(()), Err)
    }

    /// Closes a segment without blocking.
    pub(crate) fn close(&self, segment: Segment) {
        self.spares.order(Order::Close(segment));
    }

    /// Touches pages of the active segment without blocking.
    pub(crate) fn touch(&self, pages: MappedPages) {
        self.spares.order(Order::Touch(pages));
    }

    /// Takes back a file that no restart can need.
    pub(crate) fn recycle(&mut self, path: PathBuf) {
        debug_assert!(!self.idle.contains(&path), "a file was released twice");
        self.idle.push(path);
    }

    /// Orders the removal of an idle file. Returns false if there is none.
    pub(crate) fn remove_one(&mut self) -> bool {
        let Some(path) = self.idle.pop() else { return false };
        self.paths.remove(&path);
        self.spares.order(Order::Remove(path));
        true
    }

    /// Returns the result of a removal that has ended.
    pub(crate) fn take_removed(&self) -> Option<Result<(), WalError>> {
        self.spares.take_removed()
    }

    /// Raises the limit on the number of files.
    pub(crate) fn allow_files(&mut self, files: u64) {
        self.max_files = self.max_files.max(files);
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.has_failed
    }

    pub(crate) fn lacks_resources(&self) -> bool {
        self.lacks_resources
    }

    pub(crate) fn is_preparing(&self) -> bool {
        self.preparing.is_some()
    }

    pub(crate) fn is_recycling(&self) -> bool {
        matches!(self.preparing, Some(Preparing::Old(_)))
    }

    pub(crate) fn prepared_files(&self) -> u64 {
        self.blanks.len() as u64
    }

    /// Returns the number of files that are prepared or idle.
    pub(crate) fn free_files(&self) -> u64 {
        (self.blanks.len() + self.idle.len()) as u64
    }

    pub(crate) fn files(&self) -> u64 {
        self.paths.len() as u64
    }

    /// Returns the number of files that can be started now or once they are prepared.
    pub(crate) fn spare_files(&self) -> u64 {
        let at_hand = self.free_files();
        if self.has_failed {
            return at_hand;
        }
        let can_be_made = self.max_files.saturating_sub(self.files());
        at_hand + u64::from(self.preparing.is_some()) + can_be_made
    }

    pub(crate) fn take_spare(&mut self, limit_bytes: u64) -> Result<Segment, WalError> {
        self.take_in_spare();
        if let Some(segment) = self.blanks.pop_front() {
            return Ok(segment);
        }
        self.keep_spare();
        if self.preparing.is_some() || self.lacks_resources {
            return Err(WalError::NotReady);
        }
        let full = WalError::Full { limit_bytes };
        Err(self.failure.take().unwrap_or(full))
    }

    pub(crate) fn take_in_spare(&mut self) {
        let Some(preparing) = self.preparing.take() else { return };
        match self.spares.try_take() {
            Err(WalError::NotReady) => self.preparing = Some(preparing),
            prepared => self.take_in(preparing, prepared),
        }
    }

    fn take_in(&mut self, preparing: Preparing, prepared: Result<Segment, WalError>) {
        self.has_failed = prepared.is_err();
        self.lacks_resources = prepared.as_ref().is_err_and(WalError::is_out_of_resources);
        if !self.lacks_resources {
            // An append must not fail for a shortage that has ended.
            self.failure.take_if(|failure| failure.is_out_of_resources());
        }
        match prepared {
            Ok(segment) if self.blanks.len() >= self.segments_ahead => {
                self.idle.push(segment.path.to_path_buf());
                self.spares.order(Order::Close(segment));
            }
            Ok(segment) => {
                self.blanks.push_back(segment);
                self.keep_spare();
            }
            Err(error) => {
                match preparing {
                    Preparing::Reserve(path) => {
                        // Appends do not need it: only `prepare` reports it.
                        self.paths.remove(&path);
                        self.reserve_failure = Some(error);
                        return;
                    }
                    Preparing::New(path) => {
                        self.paths.remove(&path);
                    }
                    // The others come first: this one may be damaged.
                    Preparing::Old(path) => self.idle.insert(0, path),
                }
                self.failure = Some(error);
            }
        }
    }

    /// Orders a segment if too few are ready and the limit allows one.
    pub(crate) fn keep_spare(&mut self) {
        let enough = self.blanks.len() >= self.segments_ahead;
        if self.preparing.is_some() || enough {
            return;
        }
        if let Some(path) = self.idle.pop() {
            self.spares.order(Order::Recycle(path.clone()));
            self.preparing = Some(Preparing::Old(path));
        } else if self.failure.is_none() && self.files() < self.max_files {
            self.preparing = Some(Preparing::New(self.order_file()));
        }
    }

    /// Orders a new file if fewer than those reserved are free, and the limit allows one. After a
    /// failure, it orders one in any case: only a success shows that the disk has room again.
    pub(crate) fn keep_reserve(&mut self, lacks_reserve: bool) {
        let is_wanted = lacks_reserve || self.has_failed;
        let idle = self.preparing.is_none() && self.failure.is_none();
        if idle && is_wanted && self.files() < self.max_files {
            self.preparing = Some(Preparing::Reserve(self.order_file()));
        }
    }

    fn order_file(&mut self) -> PathBuf {
        let path = add_path(&self.dir, &mut self.paths);
        self.spares.order(Order::Create(path.clone(), Filling::Written));
        path
    }
}
