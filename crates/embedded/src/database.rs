//! An open database, with its threads.

use std::{
    fmt, mem,
    panic::{self, AssertUnwindSafe},
    path::Path,
    process,
    sync::Arc,
    thread::{self, JoinHandle},
};

use palisade_client::{Client, ClientError, ClientState, Command, InProcess};
use palisade_clock::Timestamp;
use palisade_router::{Call, ScanSpan};
use palisade_shard::{FetchedRows, KEPT_READS, ReadNow};
use palisade_sync::{Alarm, GroupCommit, Submission, group_commit::Machine as _};
use palisade_wire::{Outcome, ReadKind, ShardId};

use crate::{
    error::OpenError,
    log::StorageOptions,
    machine::{EmbeddedMachine, Request},
    messages::Message,
    migration,
    reaper::ReaperThread,
    recovery::recover,
    retention::RetentionOptions,
    routes::FirstKey,
    sharding::{ShardOptions, Sharding},
    shards::{Shards, SharedShard},
};

/// Times that a caller reads rows from tables for a page. It then becomes a request: the tables may
/// change all the time.
const MAX_LOADS: usize = 32;

/// An open database. Dropping it closes it: ends its threads and releases its directory.
pub struct Database {
    shards: Arc<Shards>,
    threads: Vec<JoinHandle<()>>,
    /// `None` during a migration.
    reaper: Option<ReaperThread>,
    /// The process that has opened it.
    process_id: u32,
}

impl Database {
    /// Creates a database in memory, which is lost when it is dropped. `client` is the state of its
    /// only client. Uses only the split keys of `storage`, the age of snapshots and the retention.
    ///
    /// # Errors
    ///
    /// [`OpenError::SplitKeys`], [`OpenError::Shard`], [`OpenError::Thread`] and
    /// [`OpenError::Client`].
    pub fn in_memory(
        storage: &StorageOptions,
        client: &Arc<ClientState>,
    ) -> Result<Self, OpenError> {
        Self::open(None, storage, RetentionOptions::of(storage), ShardOptions::default(), client)
    }

    /// Opens the database in a directory, which is created if it does not exist. Only one process
    /// can have the directory open. `client` is the state of the database's only client.
    ///
    /// A directory of data format 2 is migrated first, to a database with the options in `storage`.
    ///
    /// # Errors
    ///
    /// [`OpenError::DataDir`] if another process has the directory open (retryable), and every
    /// other [`OpenError`].
    pub fn in_directory(
        path: &Path,
        storage: &StorageOptions,
        retention: RetentionOptions,
        client: &Arc<ClientState>,
    ) -> Result<Self, OpenError> {
        Self::open(Some(path), storage, retention, ShardOptions::default(), client)
    }

    /// Opens a database with options for its shards: like [`Database::in_directory`], or without a
    /// `directory` like [`Database::in_memory`].
    ///
    /// # Errors
    ///
    /// Those of both functions, [`OpenError::InvalidShards`] and [`OpenError::ShardsChanged`].
    pub fn open(
        directory: Option<&Path>,
        storage: &StorageOptions,
        retention: RetentionOptions,
        shards: ShardOptions,
        client: &Arc<ClientState>,
    ) -> Result<Self, OpenError> {
        if let Some(path) = directory {
            // Invalid options must not cause a migration.
            Sharding::new(shards.count, &storage.split_keys)?.check_migration(path)?;
            migration::complete(path, storage, |copy, storage, client| {
                let retention = RetentionOptions::of(storage);
                Self::serve(&recover(copy, storage, retention, ShardOptions::default(), client)?)
            })?;
        }
        let mut database = Self::serve(&recover(directory, storage, retention, shards, client)?)?;
        let own = Client::in_process(database.shards.clone(), client.clone(), Default::default());
        let reaper = ReaperThread::new(own.map_err(OpenError::Client)?, database.shards.now_ts());
        let reaper = database.reaper.insert(reaper);
        if directory.is_some() {
            reaper.start_for_stored().map_err(OpenError::Thread)?;
        }
        Ok(database)
    }

    fn serve(shards: &Arc<Shards>) -> Result<Self, OpenError> {
        let mut database = Self {
            shards: shards.clone(),
            threads: Vec::new(),
            reaper: None,
            process_id: process::id(),
        };
        for shard in 0..shards.all.len() {
            database.spawn("palisade-timer", shard, keep_time)?;
            database.spawn("palisade-sync", shard, GroupCommit::flush_until_closed)?;
        }
        Ok(database)
    }

    /// Starts a thread of a shard. If the thread or the shard has panicked, it ends the calls of
    /// all others: each of them may be waiting for this thread, or for the shard.
    fn spawn(
        &mut self,
        name: &str,
        shard: usize,
        run: fn(&GroupCommit<EmbeddedMachine>),
    ) -> Result<(), OpenError> {
        let shards = self.shards.clone();
        let run = move || {
            let machine = &shards.all[shard].machine;
            let has_panicked = panic::catch_unwind(AssertUnwindSafe(|| run(machine))).is_err();
            if has_panicked || machine.read(|_| Some(())).is_none() {
                machine.fail();
                let broken = EmbeddedMachine::broken().expect_err("the database has stopped");
                for shard in &shards.all {
                    shard.machine.post(Request::Message(Message::Stopped(broken.clone())));
                }
            }
        };
        let thread = thread::Builder::new().name(name.to_owned()).spawn(run);
        self.threads.push(thread.map_err(OpenError::Thread)?);
        Ok(())
    }
}

impl SharedShard {
    /// Keeps some of the rows in memory that callers have read from tables.
    fn keep(&self, first: FirstKey<'_>, rows: &FetchedRows) {
        let has_room = || self.machine.read(|machine| Some(machine.shard()?.has_memory_left()));
        if fastrand::u64(..KEPT_READS) == 0 && rows.are_few() || has_room() == Some(true) {
            // If others use the shard, the rows are read again when they are needed.
            self.machine.try_run(|machine| machine.keep(first, rows));
        }
    }
}

/// Runs the shard when time requires it, until the database ends.
fn keep_time(shared: &GroupCommit<EmbeddedMachine>) {
    while let Some(Some(sleep)) = shared.run(EmbeddedMachine::next_sleep) {
        Alarm::sleep(sleep);
    }
}

/// The calls of the reaper, whose client must not keep the database open.
impl InProcess for Shards {
    fn get(&self, key: &[u8], kind: ReadKind, may_block: bool) -> Option<Outcome> {
        let shard = self.of_key(FirstKey::At(key));
        let read = match shard.machine.read(|machine| machine.shard()?.get(key, kind))? {
            ReadNow::Done(outcome) => return Some(outcome),
            ReadNow::Cold(read) => read,
        };
        let tables = shard.tables.as_ref().filter(|_| may_block)?;
        let (outcome, row) = read.carry_out(|slot, part| tables.read(slot, part).ok())?;
        shard.keep(FirstKey::At(key), &row);
        Some(outcome)
    }

    fn page(&self, span: &ScanSpan, kind: ReadKind, may_block: bool) -> Option<Outcome> {
        let first = FirstKey::of_scan(span);
        let (shard, mut rows) = (self.of_key(first), FetchedRows::default());
        for _ in 0..MAX_LOADS {
            match shard.machine.read(|machine| machine.shard()?.page(span, kind, &rows))? {
                ReadNow::Done(page) => {
                    if !rows.is_empty() {
                        shard.keep(first, &rows);
                    }
                    return Some(page);
                }
                ReadNow::Cold(read) => {
                    let tables = shard.tables.as_ref().filter(|_| may_block)?;
                    read.carry_out(|slot, part| tables.read(slot, part).ok(), &mut rows)?;
                }
            }
        }
        None
    }

    fn keep_versions(&self, at_ts: Timestamp) {
        // A call protects the versions of its own shard.
        if self.all.len() > 1 && self.may_lose_versions(at_ts) {
            self.post(ShardId(0), Message::KeepVersions(at_ts));
        }
    }

    fn call(&self, command: Command) -> Result<Outcome, ClientError> {
        self.of_call(&command.call).machine.call(Request::Call(command))
    }

    fn submit(&self, command: Command) -> Submission<Result<Outcome, ClientError>> {
        if let Call::Rollback(locks) | Call::Withdraw(locks, _) = &command.call
            && !locks.unanswered.is_empty()
        {
            // Any router may have a read of the transaction that would take locks later.
            self.cancel_reads(locks, &command);
        }
        self.of_call(&command.call).machine.submit(Request::Call(command))
    }

    fn close(&self) -> Result<(), ClientError> {
        // All shards close, even if one returns an error.
        let closed = self.all.iter().map(|shard| shard.machine.call(Request::Close));
        let closed: Vec<_> = closed.collect();
        closed.into_iter().try_for_each(|closed| closed.map(drop))
    }
}

impl InProcess for Database {
    fn get(&self, key: &[u8], kind: ReadKind, may_block: bool) -> Option<Outcome> {
        self.shards.get(key, kind, may_block)
    }

    fn page(&self, span: &ScanSpan, kind: ReadKind, may_block: bool) -> Option<Outcome> {
        self.shards.page(span, kind, may_block)
    }

    fn keep_versions(&self, at_ts: Timestamp) {
        self.shards.keep_versions(at_ts);
    }

    fn call(&self, command: Command) -> Result<Outcome, ClientError> {
        self.reaper.iter().try_for_each(|reaper| reaper.start_for(&command.call))?;
        self.shards.call(command)
    }

    fn submit(&self, command: Command) -> Submission<Result<Outcome, ClientError>> {
        match self.reaper.iter().try_for_each(|reaper| reaper.start_for(&command.call)) {
            Ok(()) => self.shards.submit(command),
            Err(error) => Submission::ready(Err(error)),
        }
    }

    fn close(&self) -> Result<(), ClientError> {
        self.shards.close()
    }
}

impl Drop for Database {
    fn drop(&mut self) {
        self.threads.extend(self.reaper.as_mut().and_then(ReaperThread::take_thread));
        if self.process_id != process::id() {
            // A forked child has none of the threads, and the files are its parent's.
            return mem::forget((self.shards.clone(), mem::take(&mut self.threads)));
        }
        // Calls in progress have received the error.
        let _ = self.close();
        self.shards.all.iter().for_each(|shard| shard.machine.close());
        for thread in self.threads.drain(..) {
            // The last client may be dropped by a task that one of these threads has woken.
            if thread.thread().id() != thread::current().id() {
                let _ = thread.join();
            }
        }
    }
}

impl fmt::Debug for Database {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Database").finish_non_exhaustive()
    }
}

impl fmt::Debug for Shards {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Shards").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::{
        error::Error,
        io,
        pin::pin,
        task::{Context, Waker},
        time::{Duration, Instant},
    };

    use palisade_client::{BlockingClient, Cause, Client, ClientOptions};
    use palisade_router::{Call, ReadMode};
    use palisade_wire::{Commit, CommitProtocol, ReadKind};

    use super::*;
    use crate::{
        local_shard::Replies,
        machine::{EmbeddedMachine, Flush},
        recovery::recover_machines,
        shards::Served,
    };

    fn request(call: Call) -> Request {
        let deadline = Instant::now() + Duration::from_secs(10);
        Request::Call(Command { call, deadline, timeout_us: 10_000_000, is_restore: false })
    }

    fn put() -> Request {
        put_of("key")
    }

    fn put_of(key: &'static str) -> Request {
        let (commit, protocol) = (Commit::new().put(key, "value"), CommitProtocol::default());
        request(Call::Commit { commit, locks: None, protocol })
    }

    fn recover(dir: &Path) -> Result<EmbeddedMachine, OpenError> {
        let recovered = recover_machines(
            Some(dir),
            &StorageOptions::default(),
            RetentionOptions::default(),
            ShardOptions::default(),
            &Arc::default(),
            &Served::default(),
        );
        recovered.map(|mut recovered| recovered.machines.remove(0))
    }

    /// Starts puts 1 to 3, the last two during the sync of the first. Ends that sync, and returns
    /// the delay before the next one.
    fn begin_delay(machine: &mut EmbeddedMachine, replies: &mut Replies) -> Flush {
        machine.start(1, put());
        machine.run(replies);
        let mut sync = machine.begin_flush().unwrap();
        for id in [2, 3] {
            machine.start(id, put());
            machine.run(replies);
        }
        EmbeddedMachine::flush(&mut sync);
        machine.end_flush(sync);
        while replies.is_empty() {
            machine.run(replies);
        }
        assert!(matches!(replies[..], [(1, Ok(_))]));
        let delay = machine.begin_flush().unwrap();
        assert!(matches!(delay, Flush::Delay(_)));
        delay
    }

    #[test]
    fn put_during_a_delay_shares_the_next_sync() {
        let dir = tempfile::tempdir().unwrap();
        let (mut machine, mut replies) = (recover(dir.path()).unwrap(), Vec::new());
        let delay = begin_delay(&mut machine, &mut replies);
        machine.start(4, put());
        machine.run(&mut replies);
        machine.end_flush(delay);
        machine.run(&mut replies);
        assert_eq!(replies.len(), 1, "a delay makes nothing durable");
        let mut sync = machine.begin_flush().unwrap();
        EmbeddedMachine::flush(&mut sync);
        machine.end_flush(sync);
        // A put that has missed this sync ends by its time limit.
        while replies.len() < 4 {
            machine.run(&mut replies);
        }
        assert!(replies.iter().all(|(_, reply)| reply.is_ok()), "{replies:?}");
    }

    #[test]
    fn put_during_a_sync_takes_no_turn_and_no_read_overtakes_it() {
        // A tick takes the put along, but can't fall into each try.
        let is_deferred = |_| {
            let dir = tempfile::tempdir().unwrap();
            let (mut machine, mut replies) = (recover(dir.path()).unwrap(), Vec::new());
            let appends = |it: &EmbeddedMachine| it.shard().unwrap().sync_plan().unwrap().appends;
            machine.start(1, put_of("other"));
            machine.run(&mut replies);
            let (_sync, before) = (machine.begin_flush().unwrap(), appends(&machine));
            machine.start(2, put());
            machine.run(&mut replies);
            let is_immediate = |key, kind| machine.shard().unwrap().get(key, kind).is_some();
            assert!(is_immediate(b"any", ReadKind::Latest));
            assert!(!is_immediate(b"key", ReadKind::Latest));
            assert!(!is_immediate(b"key", ReadKind::Snapshot));
            appends(&machine) == before
        };
        assert!((0..1_000).any(is_deferred));
    }

    #[test]
    fn close_during_a_delay_ends_all_calls_and_frees_the_directory() {
        let dir = tempfile::tempdir().unwrap();
        let (mut machine, mut replies) = (recover(dir.path()).unwrap(), Vec::new());
        let delay = begin_delay(&mut machine, &mut replies);
        machine.start(4, Request::Close);
        machine.run(&mut replies);
        assert!(matches!(replies[1..], [(2, Err(_)), (3, Err(_)), (4, Ok(_))]), "{replies:?}");
        machine.end_flush(delay);
        assert!(machine.begin_flush().is_none());
        recover(dir.path()).expect("the directory is free");
    }

    #[test]
    fn failed_sync_stops_database_and_names_its_cause() {
        let dir = tempfile::tempdir().unwrap();
        let mut machine = recover(dir.path()).unwrap();
        let mut replies = Vec::new();
        machine.start(1, put());
        machine.run(&mut replies);
        assert!(replies.is_empty() && machine.needs_flush());

        let Some(Flush::Sync(mut sync)) = machine.begin_flush() else { panic!("no sync is due") };
        sync.result = Err(io::Error::from_raw_os_error(5));
        machine.end_flush(Flush::Sync(sync));
        let get = Call::Get { key: "key".into(), mode: ReadMode::Latest };
        machine.start(2, request(get));
        machine.run(&mut replies);
        for (id, outcome_is_unknown) in [(1, true), (2, false)] {
            let at = replies.iter().position(|(of, _)| *of == id).unwrap();
            let (_, error) = replies.swap_remove(at);
            let error = error.unwrap_err();
            assert_eq!(error.is_outcome_unknown(), outcome_is_unknown, "{error}");
            assert!(error.to_string().contains("Input/output error"), "{error}");
            let source = error.source().and_then(Error::source).unwrap();
            assert_eq!(source.downcast_ref::<io::Error>().unwrap().raw_os_error(), Some(5));
        }
        assert!(!machine.needs_flush() && machine.begin_flush().is_none());
        recover(dir.path()).expect("the directory is free");
    }

    #[test]
    fn closed_database_refuses_calls() {
        let state = Arc::new(ClientState::default());
        let options = StorageOptions::default();
        let database = Arc::new(Database::in_memory(&options, &state).unwrap());
        let client = Client::in_process(database, state, ClientOptions::default()).unwrap();
        let clone = client.clone();
        client.close().unwrap();
        assert_eq!(clone.close(), Ok(()), "closing twice changes nothing");
        let recovered = recover_machines(
            None,
            &options,
            RetentionOptions::default(),
            ShardOptions::default(),
            &Arc::default(),
            &Served::default(),
        )
        .unwrap();
        let machines = recovered.machines;
        let shared = GroupCommit::new(machines.into_iter().next().unwrap());
        shared.call(Request::Close).unwrap();
        assert_eq!(shared.call(put()), Err(ClientError::Closed));
    }

    /// Returns a database with two shards: "apple" is in the first, "pear" in the second.
    fn two_shards() -> (Arc<Database>, Client) {
        let state = Arc::new(ClientState::default());
        let options = StorageOptions { split_keys: vec!["m".into()], ..Default::default() };
        let database = Arc::new(Database::in_memory(&options, &state).unwrap());
        let client = Client::in_process(database.clone(), state, ClientOptions::default());
        (database, client.unwrap())
    }

    /// A commit over both shards would otherwise wait for the one that has stopped.
    #[test]
    fn stopped_shard_stops_the_others() {
        let (database, client) = two_shards();
        let client = BlockingClient::from(client);
        client.put("pear", "1").unwrap();
        let cause = Cause::new("the disk has failed");
        let stopped = ClientError::Stopped { cause, outcome_unknown: false };
        let message = Request::Message(Message::Stopped(stopped.clone()));
        database.shards.all[0].machine.call(message).unwrap();
        assert_eq!(client.put("apple", "1"), Err(stopped.clone()));
        let error = loop {
            if let Err(error) = client.put("pear", "2") {
                break error;
            }
        };
        assert!(matches!(error, ClientError::Stopped { .. }), "{error}");
        assert_eq!(client.close(), Err(stopped));
        // The same after a panic.
        let (database, client) = two_shards();
        let client = BlockingClient::from(client);
        database.shards.all[0].machine.fail();
        while client.put("pear", "2").is_ok() {}
    }

    /// The transaction waits for a lock in another shard than that of its rollback.
    #[test]
    fn ended_transaction_takes_no_locks_later() {
        let (_database, client) = two_shards();
        let blocking = BlockingClient::from(client.clone());
        let mut holder = blocking.begin();
        holder.get_for_update("pear").unwrap();
        {
            let mut ended = client.begin();
            let mut scan = ended.scan("a".."z").backward().for_update();
            let mut page = pin!(scan.next_page());
            let mut context = Context::from_waker(Waker::noop());
            assert!(page.as_mut().poll(&mut context).is_pending());
        }
        drop(holder);
        let start = Instant::now();
        blocking.put("pear", "2").unwrap();
        assert!(start.elapsed() < Duration::from_secs(3), "it took the lock");
    }
}
