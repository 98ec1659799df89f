//! The file that holds the SSTables of a shard, as its driver provides it.

use bytes::Bytes;
use palisade_wal::{FileSize, TableFile, WalError};

/// An SSTable that is to be written to the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TableWrite {
    /// The slot that it replaces.
    pub slot: u32,
    /// Its content, at most as long as a slot.
    pub table: Bytes,
}

/// A part of a slot that is to be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TableRead {
    /// Identifies the read. The file returns it with the content.
    pub id: TableReadId,
    /// The slot.
    pub slot: u32,
    /// Where the part begins in the slot, in bytes.
    pub offset: u32,
    /// Its length in bytes.
    pub bytes: u32,
    /// True if a request or an entry waits for it. The others should not delay these.
    pub is_urgent: bool,
}

/// Identifies a read of the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TableReadId {
    pub(crate) ticket: Ticket,
    pub(crate) table: u32,
    /// Its position among the reads of a part that lies in several slots.
    pub(super) piece: Option<u16>,
}

impl TableReadId {
    /// Returns the [number](Ticket::first) of the engine that has requested the read.
    pub fn engine(self) -> u32 {
        self.ticket.engine
    }
}

/// Identifies an operation of an engine that waits for the disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ticket {
    engine: u32,
    pub(crate) number: u64,
}

impl Ticket {
    /// Returns the ticket after which those of an engine begin. `engine` distinguishes the open
    /// engines of a disk. `random` keeps it from taking the reads of a closed one for its own.
    pub fn first(engine: u32, random: u64) -> Self {
        Self { engine, number: random }
    }

    /// Changes to the next ticket, and returns it.
    pub(crate) fn advance(&mut self) -> Self {
        self.number = self.number.wrapping_add(1);
        *self
    }
}

/// What the file has done.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TableProgress {
    /// The first this many writes since the start are durable.
    pub durable_writes: u64,
    /// Number of slots that can be written.
    pub slots: u32,
    /// Number of slots that the file can have at present. It is full once it has them.
    pub max_slots: u32,
}

/// The file with the SSTables of a shard: numbered slots of equal size.
pub trait ShardTables {
    /// Starts to read a part of a slot.
    fn read(&mut self, read: TableRead);

    /// Returns the content of a part that was read, in any order. The content is `None` if the disk
    /// can't read it.
    ///
    /// # Errors
    ///
    /// An error must end the shard.
    fn take_read(&mut self) -> Result<Option<(TableReadId, Option<Bytes>)>, WalError>;

    /// Returns the microseconds after which the shard needs a turn to take what was read. `None` if
    /// nothing was: the file may wake the driver later.
    fn read_due_us(&self) -> Option<u64>;

    /// Starts to write an SSTable. Writes are carried out in order.
    fn write(&mut self, write: TableWrite);

    /// Starts to make all writes durable. Called again in each turn that waits for that.
    fn sync(&mut self);

    /// Returns what was done.
    ///
    /// # Errors
    ///
    /// An error must end the shard: what the disk holds is unknown.
    fn progress(&mut self) -> Result<TableProgress, WalError>;

    /// Starts to make room for `slots` slots in all, unless the file has it. Once the file
    /// could not grow, this does nothing until [`ShardTables::retry`].
    fn reserve(&mut self, slots: u32);

    /// Cuts the file to `slots` slots, unless it is growing. The others must be free.
    fn shrink(&mut self, slots: u32);

    /// Returns the size of the file.
    fn size(&self) -> FileSize;

    /// Lets the next reservation try again what has failed.
    fn retry(&mut self);

    /// Returns true if the file was found to be older than the log at the start.
    fn is_outdated(&self) -> bool {
        false
    }
}

/// `None` is for a shard without a file: all of its rows are in the log.
impl<T: ShardTables> ShardTables for Option<T> {
    fn read(&mut self, read: TableRead) {
        self.as_mut().expect("no table was written").read(read);
    }

    fn take_read(&mut self) -> Result<Option<(TableReadId, Option<Bytes>)>, WalError> {
        self.as_mut().map_or(Ok(None), T::take_read)
    }

    fn read_due_us(&self) -> Option<u64> {
        self.as_ref()?.read_due_us()
    }

    fn write(&mut self, write: TableWrite) {
        self.as_mut().expect("there are no slots").write(write);
    }

    fn sync(&mut self) {
        if let Some(file) = self {
            file.sync();
        }
    }

    fn progress(&mut self) -> Result<TableProgress, WalError> {
        self.as_mut().map_or(Ok(TableProgress::default()), T::progress)
    }

    fn reserve(&mut self, slots: u32) {
        if let Some(file) = self {
            file.reserve(slots);
        }
    }

    fn shrink(&mut self, slots: u32) {
        self.as_mut().expect("there are no slots").shrink(slots);
    }

    fn size(&self) -> FileSize {
        self.as_ref().map(T::size).unwrap_or_default()
    }

    fn retry(&mut self) {
        if let Some(file) = self {
            file.retry();
        }
    }

    fn is_outdated(&self) -> bool {
        self.as_ref().is_some_and(T::is_outdated)
    }
}

impl ShardTables for TableFile<TableReadId> {
    fn read(&mut self, TableRead { id, slot, offset, bytes, is_urgent }: TableRead) {
        Self::read(self, id, slot, offset..offset + bytes, is_urgent);
    }

    fn take_read(&mut self) -> Result<Option<(TableReadId, Option<Bytes>)>, WalError> {
        Self::take_read(self)
    }

    fn read_due_us(&self) -> Option<u64> {
        self.has_read().then_some(0)
    }

    fn write(&mut self, TableWrite { slot, table }: TableWrite) {
        Self::write(self, slot, table);
    }

    fn sync(&mut self) {
        Self::sync(self);
    }

    fn progress(&mut self) -> Result<TableProgress, WalError> {
        let (durable_writes, slots, max_slots) = self.progress()?;
        Ok(TableProgress { durable_writes, slots, max_slots })
    }

    fn reserve(&mut self, slots: u32) {
        Self::reserve(self, slots);
    }

    fn shrink(&mut self, slots: u32) {
        Self::shrink(self, slots);
    }

    fn size(&self) -> FileSize {
        Self::size(self)
    }

    fn retry(&mut self) {
        Self::retry(self);
    }

    fn is_outdated(&self) -> bool {
        Self::is_outdated(self)
    }
}
