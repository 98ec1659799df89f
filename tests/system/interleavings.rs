//! Other clients act between the requests of one call, in an embedded database.

use std::{
    fmt,
    sync::{Arc, Mutex, mpsc},
    thread,
};

use palisade::{
    Arithmetic, BlockingClient, Client, ClientError, ClientOptions, Commit, Expected, Rejection,
    ShardId, StorageOptions, Timestamp,
};
use palisade_client::{ClientState, Command, InProcess, block_on};
use palisade_embedded::Database;
use palisade_map::Change;
use palisade_router::{Call, ScanSpan};
use palisade_sync::Submission;
use palisade_wire::{MAX_COMMIT_BYTES, Outcome, RangeId, ReadKind};

use crate::support::PATIENCE;

/// Runs before each request. Its error becomes the result of a blocking one.
type Hook = Box<dyn Fn(&Call) -> Result<(), ClientError> + Send + Sync>;

struct Hooked(Arc<Database>, Hook);

impl InProcess for Hooked {
    fn get(&self, _: &[u8], _: ReadKind, _: bool) -> Option<Outcome> {
        None
    }

    fn page(&self, _: &ScanSpan, _: ReadKind, _: bool) -> Option<Outcome> {
        None
    }

    fn keep_versions(&self, at_ts: Timestamp) {
        self.0.keep_versions(at_ts);
    }

    fn call(&self, command: Command) -> Result<Outcome, ClientError> {
        self.1(&command.call)?;
        self.0.call(command)
    }

    fn submit(&self, command: Command) -> Submission<Result<Outcome, ClientError>> {
        self.1(&command.call).unwrap();
        self.0.submit(command)
    }

    fn close(&self) -> Result<(), ClientError> {
        self.0.close()
    }
}

impl fmt::Debug for Hooked {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A database whose ranges 1 to 3 begin at "", "h" and "p", on the shards 0 to 2.
struct ThreeRanges(Arc<Database>, Arc<ClientState>);

impl ThreeRanges {
    fn new() -> Self {
        let split_keys = vec!["h".into(), "p".into()];
        let (options, state) =
            (StorageOptions { split_keys, ..Default::default() }, Arc::default());
        Self(Arc::new(Database::in_memory(&options, &state).unwrap()), state)
    }

    fn hooked(&self, hook: Hook) -> Client {
        let options = ClientOptions { timeout: PATIENCE, ..Default::default() };
        Client::in_process(Arc::new(Hooked(self.0.clone(), hook)), self.1.clone(), options).unwrap()
    }

    fn client(&self) -> BlockingClient {
        self.hooked(Box::new(|_| Ok(()))).into()
    }
}

/// Makes a commit so large that its client reads the keys, in a transaction.
fn enlarged(commit: Commit) -> Commit {
    commit.put("large", vec![0; MAX_COMMIT_BYTES])
}

fn reads(call: &Call, wanted: &str) -> bool {
    matches!(call, Call::Get { key, .. } if key == wanted)
}

#[test]
fn batch_sends_its_later_reads_while_one_waits_for_a_lock() {
    let (db, (sender, last_read)) = (ThreeRanges::new(), mpsc::channel());
    let client = db.hooked(Box::new(move |call| {
        if reads(call, "z") {
            sender.send(()).unwrap();
        }
        Ok(())
    }));
    let mut older = db.client().begin();
    older.get_for_update("b").unwrap();
    let add = |commit: Commit, key| commit.compute(key, Arithmetic::Add(1));
    let batch = ["a", "b", "z", "z"].into_iter().fold(enlarged(Commit::new()), add);
    let committing = thread::spawn(move || futures_lite::future::block_on(client.commit(batch)));
    last_read.recv_timeout(PATIENCE).unwrap();
    older.commit().expect("it has kept its lock");
    committing.join().unwrap().unwrap();
    let sum = db.client().get("z").unwrap().map(|it| it.value);
    assert_eq!(sum, Arithmetic::Add(2).new_value(None));
}

#[test]
fn batch_runs_again_if_it_loses_a_lock_between_two_reads_of_a_range() {
    let db = ThreeRanges::new();
    let mut older = db.client().begin();
    older.get("b").unwrap();
    older.put("x", "taken").unwrap();
    let older = Mutex::new(Some(older));
    let client = db.hooked(Box::new(move |call| {
        let older = older.lock().unwrap().take_if(|_| reads(call, "y"));
        older.map_or(Ok(()), |older| older.commit().map(drop))
    }));
    let absent = |commit: Commit, key| commit.expect(key, Expected::Absent).put(key, "new");
    // The first eight conditions are read one by one.
    let batch = ["a"; 8].into_iter().chain(["x", "y"]).fold(enlarged(Commit::new()), absent);
    let result = futures_lite::future::block_on(client.commit(batch));
    assert_eq!(result, Err(ClientError::ConditionFailed { condition: 8 }));
}

#[test]
fn false_condition_does_not_wait_for_later_keys() {
    // "i" exists, "j" and "z" are locked, and "b" must not be read.
    for (keys, condition) in
        [(["i", "b", "z"], 0), (["a", "i", "z"], 1), (["a", "i", "j"], 1), (["a", "a", "i"], 2)]
    {
        let db = ThreeRanges::new();
        db.client().put("i", "taken").unwrap();
        let mut older = db.client().begin();
        older.get_for_update("j").unwrap();
        older.get_for_update("z").unwrap();
        let client = db.hooked(Box::new(|call| {
            assert!(!reads(call, "b"));
            Ok(())
        }));
        let absent = |commit: Commit, key| commit.expect(key, Expected::Absent);
        let batch = keys.into_iter().fold(Commit::new(), absent).compute("b", Arithmetic::Add(1));
        let failed = Err(ClientError::ConditionFailed { condition });
        for batch in [enlarged(batch.clone()), batch] {
            assert_eq!(block_on(client.commit(batch.clone())), failed);
            assert_eq!(futures_lite::future::block_on(client.commit(batch)), failed);
        }
        older.commit().expect("it has kept its locks");
    }
}

#[test]
fn move_of_a_span_does_not_return_to_a_range_that_was_moved_back() {
    let db = ThreeRanges::new();
    let planner = db.client();
    let client = db.hooked(Box::new(move |call| {
        if let Call::Control(change) = call
            && let Ok(Change::ChangeShard { range: RangeId(3), .. }) = Change::from_bytes(change)
        {
            block_on(planner.inner().move_to_shard(.."h", ShardId(0)))?;
        }
        Ok(())
    }));
    block_on(client.move_to_shard(.., ShardId(1))).unwrap();
    let map = block_on(client.internal().topology()).unwrap().ranges;
    assert_eq!([b"a", b"h", b"p"].map(|key| map.find(key).shard().0), [0, 1, 1]);
}

#[test]
fn restore_fails_if_its_ranges_retire_before_each_mark() {
    let client = ThreeRanges::new().hooked(Box::new(|call| match call {
        Call::MarkRestore { .. } => Err(ClientError::Rejected(Rejection::WrongRange)),
        _ => Ok(()),
    }));
    let error = block_on(async { client.prepare_restore().await?.begin().await }).unwrap_err();
    assert!(error.is_retryable() && error.to_string().contains("keep changing"), "{error}");
}

#[test]
fn page_has_several_ranges_only_on_request() {
    let (sender, calls) = mpsc::channel();
    let client = ThreeRanges::new().hooked(Box::new(move |call| {
        sender.send(matches!(call, Call::WideScan { .. })).unwrap();
        Ok(())
    }));
    // The first read of a snapshot covers one range, because it chooses the timestamp.
    block_on(client.scan(..).across_ranges().next_page()).unwrap();
    assert_eq!(calls.try_iter().collect::<Vec<_>>(), [true; 2]);
    block_on(client.scan(..).next_page()).unwrap();
    assert_eq!(calls.try_iter().collect::<Vec<_>>(), [false; 3]);
}
