//! Turns the operations of a client into calls of a [`Store`].

use bytes::Bytes;
use palisade_history::Action;

use crate::{
    bank,
    chooser::{Chooser, Step},
    driver::{Outcome, Session},
    error::Cause,
    keys::Keys,
    store::Store,
    value,
};

/// One client of a key-value workload.
pub(crate) struct StoreSession<S> {
    pub(crate) store: S,
    pub(crate) chooser: Chooser,
    /// The key and the action of the last get or put of one key, for a history.
    pub(crate) last_access: Option<(u32, Action)>,
}

impl<S: Store> StoreSession<S> {
    pub(crate) fn new(store: S, chooser: Chooser) -> Self {
        Self { store, chooser, last_access: None }
    }

    pub(crate) async fn execute(&mut self, step: Step) -> Outcome {
        match step {
            Step::Put(key) => self.put("put", key).await,
            Step::Insert(key) => self.insert(key).await,
            Step::PutMany(keys) => self.put_many(&keys).await,
            Step::Get(key) => self.get(key).await,
            Step::GetMany(keys) => {
                let keys = keys.into_iter().map(|key| self.keys().key(key)).collect();
                Outcome::read("get-batch", self.store.get_many(keys).await.map(drop))
            }
            Step::Scan { key, rows } => {
                let span = self.keys().span_from(key);
                Outcome::read("scan", self.store.scan(span, rows).await.map(drop))
            }
            Step::Update(key) => {
                let row = self.row(key);
                let read = [row.0.clone()];
                self.update("update", key, &read, |_| vec![row.clone()]).await
            }
            Step::Transfer(accounts) => {
                let amount = u64::from(accounts[0] % 10) + 1;
                let rows = accounts.map(|account| self.keys().key(account));
                let amounts = [amount.wrapping_neg(), amount];
                self.update("transfer", accounts[0], &rows, |read| {
                    bank::add(&rows, read, &amounts).collect()
                })
                .await
            }
            Step::Tpcb(deposit) => {
                let (rows, history) = (deposit.balances(self.keys()), deposit.history(self.keys()));
                let amounts = [deposit.amount.into(); 3];
                let change = |read: &[Option<Bytes>]| {
                    bank::add(&rows, read, &amounts).chain([history.clone()]).collect()
                };
                self.update("tpcb", deposit.account, &rows, change).await
            }
            Step::Core(core) => {
                let Chooser { shared, random, .. } = &mut self.chooser;
                // The box keeps the futures of gets and puts small.
                Box::pin(core.operate(&mut self.store, &shared.mix.keys, &shared.records, random))
                    .await
            }
            Step::Native(step) => unreachable!("{step:?} is no call of a store"),
        }
    }

    /// Returns the outcome of a write whose first key has a number.
    pub(crate) fn written(
        &self,
        kind: &'static str,
        key: u32,
        result: Result<(), Cause>,
    ) -> Outcome {
        Outcome { written_range: Some(self.keys().range_of(key)), ..Outcome::write(kind, result) }
    }

    fn keys(&self) -> &Keys {
        &self.chooser.shared.mix.keys
    }

    /// Returns a key with a new value.
    fn row(&self, key: u32) -> (Bytes, Bytes) {
        let shared = &self.chooser.shared;
        (self.keys().key(key), value::encode(shared.unique_value(), shared.mix.value_bytes))
    }

    async fn get(&mut self, key: u32) -> Outcome {
        let bytes = self.keys().key(key);
        let result = self.store.get(bytes).await;
        let found = result.as_ref().ok().and_then(|found| found.as_deref().map(value::number));
        self.last_access = Some((key, Action::Read(found)));
        Outcome::read("get", result.map(drop))
    }

    async fn put(&mut self, kind: &'static str, key: u32) -> Outcome {
        let (bytes, value) = self.row(key);
        self.last_access = Some((key, Action::Write(value::number(&value))));
        let result = self.store.put(bytes, value).await;
        self.written(kind, key, result)
    }

    async fn insert(&mut self, key: u32) -> Outcome {
        let outcome = self.put("insert", key).await;
        if outcome.result.is_ok() {
            self.chooser.shared.inserted(key);
        }
        outcome
    }

    async fn put_many(&mut self, keys: &[u32]) -> Outcome {
        let rows = keys.iter().map(|key| self.row(*key)).collect();
        let result = self.store.put_many(rows).await;
        self.written("put-batch", keys[0], result)
    }

    async fn update(
        &mut self,
        kind: &'static str,
        key: u32,
        read: &[Bytes],
        change: impl Fn(&[Option<Bytes>]) -> Vec<(Bytes, Bytes)>,
    ) -> Outcome {
        let mut aborts = 0;
        let result = self.store.update(read, change, &mut aborts).await;
        Outcome { aborts, ..self.written(kind, key, result) }
    }
}

impl<S: Store> Session for StoreSession<S> {
    async fn run(&mut self) -> Outcome {
        let step = self.chooser.next();
        self.execute(step).await
    }
}
