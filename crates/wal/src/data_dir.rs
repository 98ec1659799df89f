//! Locks a data directory and checks its owner. A directory belongs to one node of one cluster, and
//! is used by one process at a time.
//!
//! An encrypted directory has a random key of its own. Its identity file holds that key, encrypted
//! with a key of the operator. So the operator's key is replaced without rewriting any data.
//! The file has the only copy of the directory's key.

use std::{
    fs::{self, File},
    io, mem,
    path::{self, Path, PathBuf},
    sync::{Arc, OnceLock, Weak},
};

use palisade_encryption::{Cipher, EncryptionKey};

use crate::{
    data_dir_error::{DataDirError, failed},
    directory::{create_durably, creating, mode_like, replace_file, unfinished},
    error::REMEDY,
    files::{LOCK, shard_name, sync},
    identity::{IDENTITY, Identity, MANIFEST_FORMAT, NEWEST_FORMAT, OLDEST_FORMAT, Owner},
    lock::Lock,
    manifest::{ClockMark, Content, LogMark, MANIFEST, Manifest},
    monitor::{Monitor, MonitorThread, ShardMonitor},
};

/// What file systems, desktops and file servers leave in directories, besides hidden files.
const LITTER: [&str; 8] = [
    "lost+found",
    "Thumbs.db",
    "desktop.ini",
    "System Volume Information",
    "$RECYCLE.BIN",
    "@eaDir",
    "#recycle",
    "#snapshot",
];

/// A locked data directory. The lock is released when this value is dropped or the process ends.
#[derive(Debug)]
pub struct DataDir {
    path: PathBuf,
    cipher: Option<Cipher>,
    /// `None` until the owner is known.
    monitor: Option<Arc<Monitor>>,
    monitor_thread: OnceLock<MonitorThread>,
    /// The lock of the file that every release takes.
    lock: Lock,
    /// Keeps other processes out if that file is removed. Not all file systems lock directories.
    directory_lock: Option<Lock>,
}

impl Drop for DataDir {
    fn drop(&mut self) {
        if self.lock.is_inherited() {
            // A forked child has no such thread, and the files are its parent's.
            return mem::forget(self.monitor_thread.take());
        }
        // After a failure, the manifest is as after a crash.
        let _ = self.record_progress();
    }
}

impl DataDir {
    /// Locks a directory and checks that it belongs to `owner`. Creates the directory and its
    /// identity file if they do not exist.
    ///
    /// A new directory is encrypted with the first of the `keys`, if there is one. An existing one
    /// may be encrypted with any of them, and needs the first one from then on.
    ///
    /// # Errors
    /// - [`DataDirError::InUse`] if another process has locked it. Retryable.
    /// - [`DataDirError::Foreign`] or [`DataDirError::Damaged`] if the identity does not match or
    ///   can't be parsed. Not retryable.
    /// - [`DataDirError::WrongKey`] or [`DataDirError::NotEncrypted`] if the keys do not match. Not
    ///   retryable.
    /// - [`DataDirError::Io`] if a file operation failed, or [`DataDirError::NoEntropy`].
    pub fn open(path: &Path, owner: Owner, keys: &[EncryptionKey]) -> Result<Self, DataDirError> {
        let mut dir = Self::create(path)?;
        dir.claim(owner, keys)?;
        Ok(dir)
    }

    /// Locks a directory, which is created if it does not exist. [`DataDir::claim`] must follow
    /// before its logs are opened.
    ///
    /// # Errors
    /// [`DataDirError::InUse`] and [`DataDirError::Io`], as for [`DataDir::open`].
    pub fn create(path: &Path) -> Result<Self, DataDirError> {
        create_durably(path).map_err(failed("create", path))?;
        // The working directory of the process may change while the directory is in use.
        Self::lock(&path::absolute(path).map_err(failed("find", path))?)
    }

    /// Checks the owner and the keys, as [`DataDir::open`] does. A new directory gets them.
    ///
    /// # Errors
    /// Those of [`DataDir::open`] but [`DataDirError::InUse`].
    pub fn claim(&mut self, owner: Owner, keys: &[EncryptionKey]) -> Result<(), DataDirError> {
        let found = Identity::read(&self.path.join(IDENTITY))?;
        let mut identity = found.clone().unwrap_or_else(|| Identity::of(owner));
        let data_key = match &found {
            Some(found) => found.check(&self.path, owner, keys)?,
            None => {
                refuse_lost_identity(&self.path)?;
                keys.first().map(|_| EncryptionKey::random()).transpose()?
            }
        };
        self.cipher = data_key.as_ref().map(Cipher::new);
        self.monitor_with(&identity)?;
        let first = &keys[..keys.len().min(1)];
        if found.is_some_and(|found| found.check(&self.path, owner, first).is_ok()) {
            return Ok(());
        }
        let wrapped = keys.first().zip(data_key).map(|(key, own)| Cipher::new(key).wrap(&own));
        identity.data_key = wrapped.transpose()?;
        self.write_identity(&identity)
    }

    /// Reads the manifest of a directory from [`DataDir::existing`]. The functions that open or
    /// inspect files *in* a directory need it.
    ///
    /// # Errors
    /// [`DataDirError::Damaged`] if it is missing or damaged (not retryable), or
    /// [`DataDirError::Io`].
    pub fn read_manifest(&mut self) -> Result<(), DataDirError> {
        self.monitor_with(&self.identity()?)
    }

    /// Returns how far a shard's log was durable, or `None` unless the manifest was read.
    pub(crate) fn log_mark(&self, shard: u16) -> Option<LogMark> {
        Some(self.monitor.as_ref()?.shard(shard).log_mark())
    }

    /// Writes a manifest that knows nothing of the shards, for a directory whose logs are new.
    /// It keeps the ceiling of timestamps of the directory `earlier`, if that can be read.
    ///
    /// # Errors
    /// [`DataDirError::Io`] or [`DataDirError::Damaged`] if a file can't be read or written.
    pub fn reset_manifest(&self, earlier: &Path) -> Result<(), DataDirError> {
        let mut marks = Content::blank(self.identity()?.shards.into());
        if let Ok(Some(earlier)) = Manifest::read(&earlier.join(MANIFEST), marks.shards.len()) {
            marks.clock.ceiling_us = earlier.marks().clock.ceiling_us;
        }
        let (path, mode) = (self.path.join(MANIFEST), mode_like(&self.path.join(IDENTITY)));
        Manifest::create(&path, &marks, mode).map(drop).map_err(failed("write", &path))
    }

    fn monitor_with(&mut self, identity: &Identity) -> Result<(), DataDirError> {
        let (path, shards) = (self.path.join(MANIFEST), identity.owner().shards.into());
        let damaged = |what| DataDirError::Damaged {
            path: path.clone(),
            reason: format!(
                "it is {what}, so the logs can't be shown to be complete. Nothing was changed. \
                 {REMEDY}"
            ),
        };
        let manifest = match Manifest::read(&path, shards) {
            Ok(None) if identity.has_manifest => return Err(damaged("missing")),
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                return Err(damaged("damaged"));
            }
            read => read.map_err(failed("read", &path))?,
        };
        self.monitor = Some(Arc::new(Monitor::new(path, shards, manifest)));
        self.follow_format(identity.format_version);
        Ok(())
    }

    /// Begins to record in the manifest how far the logs are durable, and to watch the files. Call
    /// it once all shards have opened, so that a directory which is refused does not change.
    /// `constant` are files that never change: see [`DataDir::check_constant`].
    ///
    /// A directory without a manifest gets one. If its disk is full, that is left to a later start.
    ///
    /// # Errors
    /// [`DataDirError::Io`] if a file operation failed, or no thread can be started.
    ///
    /// # Panics
    /// If the directory was not claimed.
    pub fn begin_monitoring(&self, constant: &[&str]) -> Result<(), DataDirError> {
        let monitor = self.monitor.as_ref().expect("the directory was claimed");
        match self.record_contents(monitor, constant) {
            Err(DataDirError::Io { source, .. })
                if matches!(
                    source.kind(),
                    io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
                ) => {}
            recorded => recorded?,
        }
        for name in constant.iter().chain(&[IDENTITY, MANIFEST]) {
            let path = self.path.join(name);
            if path.exists() {
                monitor.watch(&path, Weak::new(), None);
            }
        }
        if let Some(lock) = &self.directory_lock {
            monitor.watch(&self.path, Arc::downgrade(lock.file()), None);
        }
        let thread = monitor.start().map_err(failed("start the thread for", &self.path))?;
        self.monitor_thread.get_or_init(|| thread);
        Ok(())
    }

    /// Creates the manifest, and then states in the identity what the directory must contain.
    fn record_contents(&self, monitor: &Monitor, constant: &[&str]) -> Result<(), DataDirError> {
        let found = self.identity()?;
        let created = monitor.create_manifest(mode_like(&self.path.join(IDENTITY)));
        created.map_err(failed("create", &self.path.join(MANIFEST)))?;
        let mut identity = Identity { has_manifest: true, ..found.clone() };
        for name in constant {
            identity.checksums.extend(self.checksum(name)?.map(|crc| ((*name).to_owned(), crc)));
        }
        if identity == found { Ok(()) } else { self.write_identity(&identity) }
    }

    /// Checks a file that was passed to [`DataDir::begin_monitoring`], if it existed then.
    ///
    /// # Errors
    /// [`DataDirError::Damaged`] if it is missing or has changed (not retryable), or
    /// [`DataDirError::Io`].
    pub fn check_constant(&self, name: &str) -> Result<(), DataDirError> {
        let identity = Identity::read(&self.path.join(IDENTITY))?.unwrap_or_default();
        let Some(expected) = identity.checksums.get(name) else { return Ok(()) };
        let what = match self.checksum(name)? {
            Some(found) if found == *expected => return Ok(()),
            Some(_) => "it has changed",
            None => "it is missing",
        };
        let reason = format!("{what}, according to {IDENTITY}: put the original back");
        Err(DataDirError::Damaged { path: self.path.join(name), reason })
    }

    fn checksum(&self, name: &str) -> Result<Option<u32>, DataDirError> {
        let path = self.path.join(name);
        match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            read => Ok(Some(crc32fast::hash(&read.map_err(failed("read", &path))?))),
        }
    }

    /// Records in the manifest exactly how far the logs are durable. Dropping the directory does
    /// the same. Blocks until the disk has synced. Does nothing before
    /// [`DataDir::begin_monitoring`].
    ///
    /// # Errors
    /// [`DataDirError::Io`] if the write fails. The manifest is then as after a crash.
    pub fn record_progress(&self) -> Result<(), DataDirError> {
        let monitor = self.monitor.as_ref().filter(|_| self.monitor_thread.get().is_some());
        let flushed = monitor.map_or(Ok(()), |monitor| monitor.flush());
        flushed.map_err(failed("write", &self.path.join(MANIFEST)))
    }

    /// Returns the state of the clock that was recorded last.
    ///
    /// # Panics
    /// Unless the manifest was read.
    pub fn clock(&self) -> ClockMark {
        self.monitor.as_ref().expect("the directory was claimed").clock()
    }

    /// Records the state of the clock in the manifest. Blocks until the disk has synced. Call it
    /// only after [`DataDir::begin_monitoring`].
    ///
    /// # Errors
    /// [`DataDirError::Io`] if the write fails. Retryable.
    ///
    /// # Panics
    /// Unless the manifest was read.
    pub fn record_clock(&self, clock: ClockMark) -> Result<(), DataDirError> {
        let monitor = self.monitor.as_ref().expect("the directory was claimed");
        // A disk that was full at the start may have left the directory without a manifest.
        let created = monitor.create_manifest(mode_like(&self.path.join(IDENTITY)));
        let recorded = created.and_then(|()| monitor.record_clock(clock));
        recorded.map_err(failed("write", &self.path.join(MANIFEST)))
    }

    pub(crate) fn monitor(&self, shard: u16) -> ShardMonitor {
        self.monitor.as_ref().expect("the directory was claimed").shard(shard)
    }

    fn follow_format(&self, format_version: u32) {
        if let Some(monitor) = &self.monitor {
            monitor.set_refuses_format_9(format_version >= MANIFEST_FORMAT);
        }
    }

    /// Returns the format that the directory states.
    ///
    /// # Errors
    /// [`DataDirError::Io`] or [`DataDirError::Damaged`] if its identity can't be read.
    pub fn format(&self) -> Result<u32, DataDirError> {
        Ok(self.identity()?.format_version)
    }

    /// Durably states a format, so that programs which do not know it refuse the directory. Only a
    /// directory without data may get an older one. Blocks until the disk has synced.
    ///
    /// # Errors
    /// As for [`DataDir::format`], or if a write fails. The directory then has one of both formats.
    ///
    /// # Panics
    /// If this build does not read the format.
    pub fn set_format(&self, format_version: u32) -> Result<(), DataDirError> {
        assert!((OLDEST_FORMAT..=NEWEST_FORMAT).contains(&format_version));
        let identity = self.identity()?;
        if identity.format_version == format_version {
            // An earlier call may have failed between its rename and this sync.
            sync(&self.path)?;
        } else {
            self.write_identity(&Identity { format_version, ..identity })?;
        }
        self.follow_format(format_version);
        Ok(())
    }

    fn identity(&self) -> Result<Identity, DataDirError> {
        let file = self.path.join(IDENTITY);
        Identity::read(&file)?.ok_or_else(|| failed("read", &file)(io::ErrorKind::NotFound.into()))
    }

    fn write_identity(&self, identity: &Identity) -> Result<(), DataDirError> {
        self.write_file(IDENTITY, &toml::to_string(identity).expect("an identity always encodes"))
    }

    /// Returns the cipher of the logs and the tables, or `None` if they are not encrypted.
    pub fn cipher(&self) -> Option<&Cipher> {
        self.cipher.as_ref()
    }

    /// Returns true if a directory has an owner.
    ///
    /// # Errors
    /// [`DataDirError::Io`] if the directory can't be read.
    pub fn is_claimed(path: &Path) -> Result<bool, DataDirError> {
        path.join(IDENTITY).try_exists().map_err(failed("read", path))
    }

    /// Returns the owner and the format of a directory, or `None` if it has no data. Takes no lock.
    ///
    /// # Errors
    /// [`DataDirError::Damaged`] if its identity is damaged or lost (not retryable), or
    /// [`DataDirError::Io`].
    pub fn peek(path: &Path) -> Result<Option<(Owner, u32)>, DataDirError> {
        match Identity::read(&path.join(IDENTITY))? {
            Some(identity) => Ok(Some((identity.owner(), identity.format_version))),
            None => refuse_lost_identity(path).map(|()| None),
        }
    }

    /// Checks that a directory without an owner holds no files of other programs. `own` are the
    /// files that the caller writes before [`DataDir::claim`]. Hidden files are ignored.
    ///
    /// # Errors
    /// [`DataDirError::Foreign`] or [`DataDirError::Damaged`] (not retryable), or
    /// [`DataDirError::Io`].
    pub fn check_unused(path: &Path, own: &[&str]) -> Result<(), DataDirError> {
        let entries = match fs::read_dir(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            entries => entries.map_err(failed("list", path))?,
        };
        for entry in entries {
            let name = entry.map_err(failed("list", path))?.file_name();
            let mut known = own.iter().chain(&[IDENTITY, LOCK]).chain(&LITTER).map(Path::new);
            let is_known = name.as_encoded_bytes().starts_with(b".")
                || known.any(|known| name == known || name == unfinished(known));
            // The owner is looked up last, because another process may be creating the database.
            if !is_known && !Self::is_claimed(path)? {
                refuse_lost_identity(path)?;
                return Err(DataDirError::Foreign {
                    path: path.to_owned(),
                    found: format!("other files, such as {name:?}"),
                    expected: "a new database".to_owned(),
                });
            }
        }
        Ok(())
    }

    /// Locks an existing directory, whose files are only read. Returns its owner, too.
    ///
    /// # Errors
    /// - [`DataDirError::Io`] if it is no data directory, or can't be read.
    /// - [`DataDirError::InUse`] if another process has locked it. Retryable.
    /// - [`DataDirError::Foreign`] or [`DataDirError::Damaged`] if this build can't read it. Not
    ///   retryable.
    /// - [`DataDirError::WrongKey`] or [`DataDirError::NotEncrypted`] if the keys do not match. Not
    ///   retryable.
    pub fn existing(path: &Path, keys: &[EncryptionKey]) -> Result<(Self, Owner), DataDirError> {
        if !Self::is_claimed(path)? {
            refuse_lost_identity(path)?;
            let cause = format!("it has no {IDENTITY}, so it is not a data directory");
            return Err(failed("open", path)(io::Error::new(io::ErrorKind::NotFound, cause)));
        }
        let mut dir = Self::lock(path)?;
        let found = dir.identity()?;
        let owner = found.owner();
        dir.cipher = found.check(path, owner, keys)?.as_ref().map(Cipher::new);
        Ok((dir, owner))
    }

    fn lock(path: &Path) -> Result<Self, DataDirError> {
        let is_taken = |error: &io::Error| error.kind() == io::ErrorKind::WouldBlock;
        let in_use = || DataDirError::InUse { path: path.to_owned() };
        let directory_lock = match File::open(path).and_then(Lock::take) {
            Err(error) if is_taken(&error) => return Err(in_use()),
            taken => taken.ok(),
        };
        let lock_path = path.join(LOCK);
        let file = creating(&lock_path).open(&lock_path);
        let lock = match Lock::take(file.map_err(failed("open", &lock_path))?) {
            Err(error) if is_taken(&error) => return Err(in_use()),
            taken => taken.map_err(failed("lock", &lock_path))?,
        };
        let (path, monitor_thread) = (path.to_owned(), OnceLock::new());
        Ok(Self { path, cipher: None, monitor: None, monitor_thread, lock, directory_lock })
    }

    /// Creates or replaces a small file in the directory. After a crash, it has the old content or
    /// the new one.
    ///
    /// # Errors
    /// [`DataDirError::Io`] if a file operation failed.
    pub fn write_file(&self, name: &str, text: &str) -> Result<(), DataDirError> {
        let (path, mode) = (self.path.join(name), mode_like(&self.path.join(IDENTITY)));
        replace_file(&path, text.as_bytes(), mode).map_err(failed("write", &path))
    }

    /// Returns the directory of a shard's log.
    pub fn log_dir(&self, shard: u16) -> PathBuf {
        self.shard_dir(shard).join("log")
    }

    /// Returns the path of the file with a shard's tables.
    pub fn tables_path(&self, shard: u16) -> PathBuf {
        self.shard_dir(shard).join("tables")
    }

    fn shard_dir(&self, shard: u16) -> PathBuf {
        self.path.join(shard_name(shard))
    }
}

/// Fails if a directory without an identity has data. A new identity would hide that the key of the
/// data is lost.
fn refuse_lost_identity(path: &Path) -> Result<(), DataDirError> {
    if !path.join(shard_name(0)).exists() && !path.join(MANIFEST).exists() {
        return Ok(());
    }
    let reason = "it is missing, although the directory has data".to_owned();
    Err(DataDirError::Damaged { path: path.join(IDENTITY), reason })
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWNER: Owner = Owner { cluster_id: 1, node: 0, shards: 1 };

    #[test]
    fn directory_keeps_its_format_until_another_is_set() {
        let path = tempfile::tempdir().unwrap();
        let identity = path.path().join(IDENTITY);
        for (version, is_read) in [
            (6, false),
            (7, true),
            (8, true),
            (9, true),
            (10, true),
            (11, true),
            (12, true),
            (13, false),
        ] {
            let text = format!("format_version = {version}\ncluster_id = 1\nnode = 0\nshards = 1");
            fs::write(&identity, text).unwrap();
            let found = || Identity::read(&identity).unwrap().unwrap().format_version;
            let dir = DataDir::open(path.path(), OWNER, &[]);
            assert_eq!((dir.is_ok(), found()), (is_read, version));
            dir.iter().for_each(|dir| dir.set_format(NEWEST_FORMAT).unwrap());
            assert_eq!(found(), if is_read { NEWEST_FORMAT } else { version });
        }
    }

    #[test]
    fn new_manifest_keeps_the_ceiling_of_the_repaired_directory() {
        let [earlier, repaired] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let open = |path: &Path| DataDir::open(path, OWNER, &[]).unwrap();
        open(earlier.path()).record_clock(ClockMark { ceiling_us: 7, era: [1; 32] }).unwrap();
        open(repaired.path()).reset_manifest(earlier.path()).unwrap();
        assert_eq!(open(repaired.path()).clock(), ClockMark { ceiling_us: 7, era: [0; 32] });
    }

    #[test]
    fn directory_that_has_lost_its_identity_gets_no_other() {
        let path = tempfile::tempdir().unwrap();
        let open = || DataDir::open(path.path(), OWNER, &[]);
        fs::create_dir_all(open().unwrap().log_dir(0)).unwrap();
        fs::remove_file(path.path().join(IDENTITY)).unwrap();
        assert!(matches!(open(), Err(DataDirError::Damaged { .. })));
        let checked = DataDir::check_unused(path.path(), &[]);
        assert!(matches!(checked, Err(DataDirError::Damaged { .. })));
        assert!(!DataDir::is_claimed(path.path()).unwrap());
    }

    #[test]
    fn first_key_replaces_the_one_that_encrypts_a_directory() {
        let [old, new] = [1, 2].map(|byte| EncryptionKey::from_bytes([byte; 32]));
        let (path, plain) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let open = |keys: &[&EncryptionKey]| {
            DataDir::open(path.path(), OWNER, &keys.iter().copied().cloned().collect::<Vec<_>>())
        };
        let written = open(&[&old]).unwrap().cipher().unwrap().wrap(&old).unwrap();
        assert!(matches!(open(&[]), Err(DataDirError::WrongKey { given: 0, .. })));
        assert!(matches!(open(&[&new]), Err(DataDirError::WrongKey { given: 1, .. })));
        open(&[&old]).unwrap().set_format(NEWEST_FORMAT).unwrap();
        assert_eq!(open(&[&new, &old]).unwrap().format().unwrap(), NEWEST_FORMAT);
        assert!(matches!(open(&[&old]), Err(DataDirError::WrongKey { .. })));
        let read = open(&[&new]).unwrap().cipher().unwrap().unwrap(&written);
        assert_eq!(read, Some(old), "the key of the data has changed");
        assert!(DataDir::open(plain.path(), OWNER, &[]).unwrap().cipher().is_none());
        let refused = DataDir::open(plain.path(), OWNER, &[new]);
        assert!(matches!(refused, Err(DataDirError::NotEncrypted { .. })));
    }
}
