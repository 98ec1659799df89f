//! Files.

use std::{
    ffi::CString,
    io,
    mem::ManuallyDrop,
    ops::Range,
    os::{
        fd::{AsFd, BorrowedFd, OwnedFd},
        unix::ffi::OsStrExt,
    },
    path::Path,
    rc::Rc,
};

use crate::{
    operate::operate,
    pages::Pages,
    ring::{Operation, check, new_file},
};

/// A file that is read and written at given positions.
#[derive(Debug)]
pub struct File(Rc<OwnedFd>);

impl AsFd for File {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

impl File {
    /// Opens an existing file with flags of open(2), among them one for the access mode.
    ///
    /// # Errors
    ///
    /// As open(2).
    pub async fn open(path: &Path, flags: i32) -> io::Result<Self> {
        let path = CString::new(path.as_os_str().as_bytes())?;
        let flags = flags | libc::O_CLOEXEC;
        let (_, result) = operate(Operation::Open { path, flags }).await;
        let file = check(result).map(|_| new_file(result))?;
        Ok(Self(Rc::new(file)))
    }

    /// Fills pages from a position in bytes. Returns how many bytes were read, which may be fewer,
    /// and the pages.
    ///
    /// # Errors
    ///
    /// As pread(2).
    ///
    /// # Panics
    ///
    /// If the pages take 4 GiB or more.
    pub async fn read_at(&self, pages: Pages, position: u64) -> (io::Result<usize>, Pages) {
        let operation = Operation::Read { file: self.0.clone(), pages, position };
        let (Operation::Read { pages, .. }, result) = operate(operation).await else {
            unreachable!("an operation returns as it was started");
        };
        (check(result), pages)
    }

    /// Writes pages at a position in bytes. Returns them for the next write.
    ///
    /// # Errors
    ///
    /// As pwrite(2). [`io::ErrorKind::WriteZero`] if the disk took only a part.
    ///
    /// # Panics
    ///
    /// If the pages take 4 GiB or more.
    pub async fn write_at(&self, pages: Pages, position: u64) -> (io::Result<()>, Pages) {
        let len = pages.as_bytes().len();
        let operation = Operation::Write { file: self.0.clone(), pages, position };
        let (Operation::Write { pages, .. }, result) = operate(operation).await else {
            unreachable!("an operation returns as it was started");
        };
        let written = check(result).and_then(|written| {
            if written == len { Ok(()) } else { Err(io::ErrorKind::WriteZero.into()) }
        });
        (written, pages)
    }

    /// Makes a range of the file durable, in bytes, as fdatasync(2) does for all of it. That
    /// includes stores through a shared mapping.
    ///
    /// # Errors
    ///
    /// As fdatasync(2).
    pub async fn sync_data(&self, range: Range<u64>) -> io::Result<()> {
        if range.is_empty() {
            return Ok(());
        }
        check(operate(Operation::SyncData { file: self.0.clone(), range }).await.1).map(drop)
    }

    /// Closes the file. Dropping it may block this thread instead.
    ///
    /// # Errors
    ///
    /// As close(2).
    pub async fn close(self) -> io::Result<()> {
        let Some(file) = Rc::into_inner(self.0) else { return Ok(()) };
        let operation = Operation::Close { file: ManuallyDrop::new(file) };
        check(operate(operation).await.1).map(drop)
    }
}
