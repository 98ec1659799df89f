//! Sends, times and records the operations of a load.

use std::{
    cell::{Cell, RefCell},
    time::Instant,
};

use palisade_client::{Client, ClientError, Commit, Committed, Transaction};
use palisade_history::{Action, Completion, Operation, Transaction as Recorded};

use crate::{
    appends::Lists,
    bank, integers,
    keys::Keys,
    measure::{Backlog, Recorder, completion},
    tpcb, value,
    workload::Step,
};

/// The action of a transaction. It is not recorded as an operation of one key.
const WRITE: Action = Action::Write(0);

/// State that all clients of a load share.
pub(crate) struct Shared {
    pub(crate) client: Client,
    pub(crate) keys: Keys,
    pub(crate) value_bytes: usize,
    pub(crate) record: bool,
    /// True if gets are linearizable for their key alone.
    pub(crate) by_key: bool,
    pub(crate) recorder: RefCell<Recorder>,
    pub(crate) start: Instant,
    /// Number of operations that were sent.
    pub(crate) sent: Cell<u64>,
    /// Number of operations that have ended.
    pub(crate) ended: Cell<u64>,
    /// The start of an open loop in nanoseconds, and its operations per second.
    pub(crate) due: Cell<Option<(u64, u64)>>,
    pub(crate) next_value: Cell<u64>,
    /// The number of the next key that is inserted.
    pub(crate) next_key: Cell<u32>,
    /// The number of the newest key that was inserted.
    pub(crate) newest_key: Cell<u32>,
    pub(crate) lists: Lists,
    pub(crate) next_process: Cell<u32>,
    pub(crate) idle_processes: RefCell<Vec<u32>>,
    pub(crate) stopping: Cell<bool>,
}

impl Shared {
    pub(crate) fn now_ns(&self) -> u64 {
        u64::try_from(self.start.elapsed().as_nanos()).expect("a load runs for less than a century")
    }

    /// Returns the number of operations that are due but not sent, and sent but not answered.
    pub(crate) fn backlog(&self) -> Backlog {
        let sent = self.sent.get();
        let due = self.due.get().map_or(sent, |(since_ns, rate)| {
            let elapsed_ns = u128::from(self.now_ns() - since_ns);
            u64::try_from(elapsed_ns * u128::from(rate) / 1_000_000_000).unwrap_or(u64::MAX)
        });
        Backlog { unsent: due.saturating_sub(sent), unanswered: sent - self.ended.get() }
    }

    /// Returns a free process number. A process has at most one operation in flight.
    pub(crate) fn process(&self) -> u32 {
        if let Some(process) = self.idle_processes.borrow_mut().pop() {
            return process;
        }
        let process = self.next_process.get();
        self.next_process.set(process + 1);
        process
    }

    /// Runs an operation. Its latency counts from `since_ns`, or from now. Returns the process
    /// number for the next one, which is another if the outcome is unknown.
    pub(crate) async fn run(&self, process: u32, step: Step, since_ns: Option<u64>) -> u32 {
        self.sent.set(self.sent.get() + 1);
        let start_ns = self.now_ns();
        let (key, action, outcome) = match step {
            Step::Put(key) => self.put(key).await,
            Step::Insert => self.insert().await,
            Step::Get(key) => self.get(key).await,
            Step::Scan { key, rows } => self.scan(key, rows).await,
            Step::PutPair(keys) => self.put_pair(keys).await,
            Step::Update(key) => {
                let value = value::encode(self.unique_value(), self.value_bytes);
                let update = async |tx: &mut Transaction| {
                    let key = self.keys.key(key);
                    tx.get_for_update(key.clone()).await?;
                    tx.put(key, value.clone())
                };
                (key, WRITE, self.transact(update).await)
            }
            Step::Transfer(accounts) => {
                let amount = u64::from(accounts[0] % 10) + 1;
                let transfer = async |tx: &mut Transaction| {
                    bank::transfer(tx, &self.keys, accounts, amount).await
                };
                (accounts[0], WRITE, self.transact(transfer).await)
            }
            Step::Tpcb { account, teller, amount } => {
                let row = self.unique_value();
                let add = async |tx: &mut Transaction| {
                    tpcb::add_amount(tx, &self.keys, [account, teller, amount], row).await
                };
                (account, WRITE, self.transact(add).await)
            }
            Step::Append(seed) => self.append(process, seed).await,
            Step::TransferOneShot(accounts) => {
                let amount = i64::from(accounts[0] % 10) + 1;
                let commit = integers::transfer(&self.keys, accounts, amount);
                (accounts[0], WRITE, self.one_shot(commit).await)
            }
            Step::TpcbOneShot { account, teller, amount } => {
                let row = self.unique_value();
                let commit = tpcb::one_shot(&self.keys, [account, teller, amount], row);
                (account, WRITE, self.one_shot(commit).await)
            }
            Step::Pay(accounts, update) => {
                let pay = async |tx: &mut Transaction| {
                    integers::pay(tx, &self.keys, accounts, update).await
                };
                (accounts[0], WRITE, self.transact(pay).await)
            }
        };
        self.ended(process, key, action, outcome, start_ns, since_ns)
    }

    /// Reads all lists at the end of a load, and adds the reads to the history.
    pub(crate) async fn read_lists(&self) {
        let reads = self.lists.read_back(&self.client, &self.keys, || self.now_ns()).await;
        let process = self.process();
        let reads = reads.into_iter().map(|of| Recorded { process, ..of });
        self.recorder.borrow_mut().transactions.extend(reads);
    }

    async fn put(&self, key: u32) -> (u32, Action, Completion) {
        let value = self.unique_value();
        let result =
            self.client.put(self.keys.key(key), value::encode(value, self.value_bytes)).await;
        (key, Action::Write(value), self.committed(result))
    }

    async fn insert(&self) -> (u32, Action, Completion) {
        let key = self.next_key.replace(self.next_key.get() + 1);
        let put = self.put(key).await;
        if put.2 == Completion::Ok {
            self.newest_key.set(self.newest_key.get().max(key));
        }
        put
    }

    /// Reads rows of one range, in a snapshot.
    async fn scan(&self, key: u32, rows: u32) -> (u32, Action, Completion) {
        let [begin, end] = self.keys.span_from(key);
        let page = self.client.scan(begin..end).page_rows(rows).next_page().await;
        (key, Action::Read(None), completion(page.map(|_| ())))
    }

    async fn put_pair(&self, keys: [u32; 2]) -> (u32, Action, Completion) {
        let value = self.unique_value();
        let [one, other] = keys.map(|key| self.keys.key(key));
        let commit = Commit::new()
            .put(one, value::encode(value, self.value_bytes))
            .put(other, value::encode(value, self.value_bytes));
        (keys[0], Action::Write(value), self.committed(self.client.commit(commit).await))
    }

    async fn one_shot(&self, commit: Commit) -> Completion {
        self.committed(self.client.commit_returning(commit).await.map(|results| results.committed))
    }

    /// Runs a transaction, and counts how often it runs again.
    async fn transact(
        &self,
        body: impl AsyncFn(&mut Transaction) -> Result<(), ClientError>,
    ) -> Completion {
        let is_first = Cell::new(true);
        let counted = async |tx: &mut Transaction| {
            if !is_first.replace(false) {
                self.recorder.borrow_mut().aborted();
            }
            body(tx).await
        };
        completion(self.client.run(counted).await)
    }

    async fn append(&self, process: u32, seed: u64) -> (u32, Action, Completion) {
        let tries = self.lists.transact(&self.client, &self.keys, seed, || self.now_ns()).await;
        let outcome = tries.last().expect("there is a first try").outcome;
        let mut recorder = self.recorder.borrow_mut();
        for _ in 1..tries.len() {
            recorder.aborted();
        }
        recorder.transactions.extend(tries.into_iter().map(|of| Recorded { process, ..of }));
        (0, WRITE, outcome)
    }

    fn unique_value(&self) -> u64 {
        self.next_value.replace(self.next_value.get() + 1)
    }

    fn committed(&self, result: Result<Committed, ClientError>) -> Completion {
        completion(result.map(|committed| self.recorder.borrow_mut().waited(committed.waited)))
    }

    async fn get(&self, key: u32) -> (u32, Action, Completion) {
        let bytes = self.keys.key(key);
        let result = match self.by_key {
            false => self.client.get(bytes).await,
            true => self.client.get_linearizable_by_key(bytes).await,
        };
        match result {
            Ok(None) => (key, Action::Read(None), Completion::Ok),
            Ok(Some(found)) => {
                (key, Action::Read(Some(value::number(&found.value))), Completion::Ok)
            }
            // A read has no effect, so every error is a definite failure.
            Err(_) => (key, Action::Read(None), Completion::Fail),
        }
    }

    /// Records an operation. Returns the process number for the next one, which is another if the
    /// outcome is unknown.
    fn ended(
        &self,
        process: u32,
        key: u32,
        action: Action,
        outcome: Completion,
        start_ns: u64,
        since_ns: Option<u64>,
    ) -> u32 {
        self.ended.set(self.ended.get() + 1);
        let end_ns = self.now_ns();
        let mut recorder = self.recorder.borrow_mut();
        let put = matches!(action, Action::Write(_));
        let ok = outcome == Completion::Ok;
        let range = self.keys.range_of(key);
        recorder.ended(range, put, ok, since_ns.unwrap_or(start_ns), end_ns);
        if self.record {
            recorder.history.push(Operation { process, start_ns, end_ns, key, action, outcome });
        }
        drop(recorder);
        if outcome == Completion::Info { self.process() } else { process }
    }
}
