//! Reads and writes of several replicas at once.
//!
//! ```text
//! read    ask all, merge the first R answers ─ return ─ repair those that differ
//! write   probe all, until W answer ─ apply at the first ─ merge into all, until W have it
//! ```
//!
//! Exactly one replica applies an update, and the others merge its result. So an increment never
//! counts twice. The probe finds a replica that can commit, without waiting for one that can't.

use std::{collections::BTreeMap, marker::PhantomData, mem, sync::Arc};

use palisade_client::{Bytes, BytesLike, Client};

use super::{
    background::{Background, Job},
    client::ReplicaClient,
    document::Document,
    error::{Error, WriteOutcome},
    layout::check_key,
    reads::View,
    replica::Replica,
    round::{Answer, Request, Round},
    store::Store,
    update::Update,
};

/// N replicas in independent databases, of which a read needs R and a write W.
///
/// If R + W > N, a read includes every update that was acknowledged before it. If 2 W > N, an
/// update observes all of those too. A quorum is not linearizable, and keeps no order between keys.
///
/// A call does not wait for the remaining replicas. A thread of the quorum writes and repairs them,
/// until the last clone of the quorum is dropped. It skips a replica with 1,024 pending requests.
///
/// # Examples
///
/// ```
/// use palisade::mergeable::{Quorum, Replica, Update};
///
/// let mut replicas = Vec::new();
/// for address in ["mem:", "mem:", "mem:"] {
///     replicas.push(Replica::new(&palisade::open_blocking(address)?, "carts")?);
/// }
/// let carts = Quorum::new(replicas, 2, 2)?;
/// carts.update("user/42", Update::insert("tea"))?;
/// assert!(carts.get("user/42")?.contains("tea"));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug)]
pub struct Quorum<D = Client> {
    members: Members,
    client_kind: PhantomData<D>,
}

impl<D: ReplicaClient> Quorum<D> {
    /// Returns a quorum of N replicas, with R = `reads` and W = `writes`. Makes no call.
    ///
    /// # Errors
    ///
    /// - [`Error::InvalidArgument`]: R or W is not between 1 and N.
    /// - [`ClientError::NoResources`](crate::ClientError::NoResources): the thread can't start.
    pub fn new(
        replicas: impl IntoIterator<Item = Replica<D>>,
        reads: usize,
        writes: usize,
    ) -> Result<Self, Error> {
        let stores: Arc<[_]> = replicas.into_iter().map(|replica| replica.store).collect();
        let count = stores.len();
        if !(1..=count).contains(&reads) || !(1..=count).contains(&writes) {
            return Err(Error::InvalidArgument(format!(
                "R and W of a quorum must be between 1 and N, but N is {count}, R is {reads} and W \
                 is {writes}"
            )));
        }
        let members = Members { stores, reads, writes, background: Background::start(count)? };
        Ok(Self { members, client_kind: PhantomData })
    }

    /// Returns the merge of a document at the first R replicas that answer. Afterwards, it repairs
    /// the replicas that lack a part of any answer.
    ///
    /// # Errors
    ///
    /// [`Error::NoQuorum`], or [`Error::InvalidArgument`] for the length of the key.
    pub fn get(&self, key: impl BytesLike) -> D::Reply<'_, Document> {
        D::reply_concurrently(Box::pin(self.members.get(key.into_bytes_like())))
    }

    /// Applies an update at most once, and returns when W replicas have it.
    ///
    /// The first replica that commits a probe applies the update. If it begins to hang between
    /// these two commits, the call waits for its time limit.
    ///
    /// # Errors
    ///
    /// - [`Error::NoQuorum`]: its [`WriteOutcome`] states whether the update was applied.
    /// - [`Error::InvalidArgument`], [`Error::TooLarge`] and [`Error::Overflow`]: it was not.
    pub fn update(&self, key: impl BytesLike, update: Update) -> D::Reply<'_, ()> {
        D::reply_concurrently(Box::pin(self.members.update(key.into_bytes_like(), update)))
    }

    /// Waits until no write or repair is pending in the background, such as before the program
    /// ends. Their failures are not reported. Concurrent calls of the quorum prolong the wait.
    pub fn flush(&self) -> D::Reply<'_, ()> {
        let background = &self.members.background;
        D::reply_concurrently(Box::pin(async move {
            background.flush().await;
            Ok(())
        }))
    }
}

/// A quorum, with asynchronous calls.
#[derive(Clone, Debug)]
struct Members {
    stores: Arc<[Store]>,
    reads: usize,
    writes: usize,
    background: Background,
}

impl Members {
    async fn get(&self, key: Bytes) -> Result<Document, Error> {
        check_key(&key)?;
        let mut round = self.ask_all(|store| Box::pin(read(store, key.clone())));
        if !round.wait_for(self.reads).await {
            return Err(round.into_error(self.reads, WriteOutcome::NotApplied));
        }
        let merged = round.merged();
        self.repair(&key, &merged, round);
        Ok(merged)
    }

    /// Repairs the replicas that have answered a read, and the others once they answer.
    fn repair(&self, key: &Bytes, merged: &Document, round: Round) {
        for (position, answer) in round.answers {
            if answer.document != *merged {
                let store = self.stores[position].clone();
                let request = Box::pin(merge(store, key.clone(), merged.clone()));
                self.background.run(detached(position, request));
            }
        }
        for (position, request) in round.pending {
            let late = LateRead { stores: self.stores.clone(), position, key: key.clone() };
            let work = Box::pin(late.repairs(request, merged.clone()));
            self.background.run(Job { position, work });
        }
    }

    async fn update(&self, key: Bytes, update: Update) -> Result<(), Error> {
        check_key(&key)?;
        let mut probes = self.ask_all(|store| Box::pin(probe(store, key.clone())));
        if !probes.wait_for(self.writes).await {
            return Err(probes.into_error(self.writes, WriteOutcome::NotApplied));
        }
        let (origin, applied) = self.apply_once(&key, update, probes).await?;

        let document = &applied.document;
        let mut round = self.ask_all(|store| Box::pin(merge(store, key.clone(), document.clone())));
        round.pending.retain(|(position, _)| *position != origin);
        round.answers.push((origin, applied));
        let is_reached = round.wait_for(self.writes).await;
        for (position, request) in mem::take(&mut round.pending) {
            self.background.run(detached(position, request));
        }
        if is_reached { Ok(()) } else { Err(round.into_error(self.writes, WriteOutcome::Partial)) }
    }

    /// Applies an update at a replica that has answered its probe, and returns its position and
    /// result. Tries the next one only if the last has certainly not applied it.
    async fn apply_once(
        &self,
        key: &Bytes,
        update: Update,
        mut probes: Round,
    ) -> Result<(usize, Answer), Error> {
        let known = [(key.clone(), probes.merged())];
        let updates = BTreeMap::from([(key.clone(), update)]);
        // The pending probes may hold locks. New ones start only once all answers are used up.
        for (position, request) in &mut probes.pending {
            *request = Box::pin(probe(self.stores[*position].clone(), key.clone()));
        }
        while probes.wait_for(1).await {
            let (position, _) = probes.answers.remove(0);
            match apply(&self.stores[position], &known, &updates).await {
                Ok(answer) => return Ok((position, answer)),
                Err(Error::Client(error)) => {
                    let is_unknown = error.is_outcome_unknown();
                    probes.failures.push((position, error.into()));
                    if is_unknown {
                        return Err(probes.into_error(self.writes, WriteOutcome::Unknown));
                    }
                }
                Err(error) => return Err(error),
            }
        }
        Err(probes.into_error(self.writes, WriteOutcome::NotApplied))
    }

    fn ask_all(&self, request: impl Fn(Store) -> Request) -> Round {
        let pending = self.stores.iter().cloned().map(request).enumerate().collect();
        Round { pending, ..Round::default() }
    }
}

/// Returns a job that finishes a request, and ignores its result.
fn detached(position: usize, request: Request) -> Job {
    let work = Box::pin(async {
        drop(request.await);
        Vec::new()
    });
    Job { position, work }
}

/// A read whose answer was not needed for the quorum.
struct LateRead {
    stores: Arc<[Store]>,
    position: usize,
    key: Bytes,
}

impl LateRead {
    /// Waits for the answer, and returns the repairs. This replica needs one if it lacks a part of
    /// the `merged` document of the quorum. All others get one if it has more than that.
    async fn repairs(self, request: Request, merged: Document) -> Vec<Job> {
        let Ok(late) = request.await else { return Vec::new() };
        let (newest, mut repairs) = (merged.merged(&late.document), Vec::new());
        for (position, store) in self.stores.iter().enumerate() {
            let known = if position == self.position { &late.document } else { &merged };
            if *known != newest {
                let request = Box::pin(merge(store.clone(), self.key.clone(), newest.clone()));
                repairs.push(detached(position, request));
            }
        }
        repairs
    }
}

async fn read(store: Store, key: Bytes) -> Result<Answer, Error> {
    Ok(Answer { replica: None, document: View::open(&store).await?.get(key).await? })
}

async fn probe(store: Store, key: Bytes) -> Result<Answer, Error> {
    Ok(Answer { replica: Some(store.id().await?), document: store.probe(&key).await? })
}

async fn merge(store: Store, key: Bytes, document: Document) -> Result<Answer, Error> {
    let replica = store.merge(&[(key, document.clone())]).await?;
    Ok(Answer { replica: Some(replica), document })
}

/// Merges the `known` state of a document, and updates it in the same transaction.
async fn apply(
    store: &Store,
    known: &[(Bytes, Document)],
    updates: &BTreeMap<Bytes, Update>,
) -> Result<Answer, Error> {
    // A merge that renews the id commits alone, because the new id depends on its timestamp. That
    // happens at most once: `known` has no write under the new id.
    loop {
        let replica = store.id().await?;
        let transaction = store.client.transact(async |tx| {
            if store.merge_in(tx, replica, known).await? {
                return Ok(None);
            }
            store.update_in(tx, replica, updates).await.map(Some)
        });
        if let Some(mut updated) = transaction.await? {
            let document = updated.pop().unwrap_or_default();
            return Ok(Answer { replica: Some(replica), document });
        }
    }
}

#[cfg(test)]
#[cfg(feature = "embedded")]
mod tests {
    use futures_lite::future::block_on;

    use super::*;
    use crate::mergeable::{tree::leaf_of, update::Writer};

    #[test]
    fn update_with_an_unknown_outcome_is_not_applied_at_another_replica() {
        let databases = [(); 2].map(|()| crate::open_blocking("mem:").unwrap());
        let replicas = databases.each_ref().map(|it| Replica::new(it, "app").unwrap());
        let members = Quorum::new(replicas.clone(), 1, 2).unwrap().members;
        let key = Bytes::from("key");
        let mut probes = members.ask_all(|store| Box::pin(probe(store, key.clone())));
        assert!(block_on(probes.wait_for(2)));

        let first = probes.answers[0].0;
        databases[first].clone().close().unwrap();
        let error = block_on(members.apply_once(&key, Update::increment(1), probes)).err();
        assert!(matches!(error, Some(Error::NoQuorum { outcome: WriteOutcome::Unknown, .. })));
        assert!(replicas[1 - first].get(key).unwrap().is_empty());
    }

    #[test]
    fn copy_that_meets_a_write_of_the_original_applies_the_update_under_a_new_id() {
        let copy = Replica::new(&crate::open_blocking("mem:").unwrap(), "app").unwrap();
        let (key, replica) = (Bytes::from("key"), copy.id().unwrap());
        let mut original = Document::default();
        Update::increment(10).apply(&key, &mut original, Writer { replica, now_us: 1 }).unwrap();

        let updates = BTreeMap::from([(key.clone(), Update::increment(1))]);
        block_on(apply(&copy.store, &[(key.clone(), original.clone())], &updates)).unwrap();
        let later = Writer { replica, now_us: 1 << 60 };
        Update::increment(100).apply(&key, &mut original, later).unwrap();
        assert_eq!(copy.get(key).unwrap().merged(&original).counter(), 111);
    }

    #[test]
    fn update_that_all_probed_replicas_refuse_is_applied_at_another() {
        let databases = [(); 2].map(|()| crate::open_blocking("mem:").unwrap());
        let replicas = databases.each_ref().map(|it| Replica::new(it, "app").unwrap());
        let members = Quorum::new(replicas.clone(), 2, 1).unwrap().members;
        let key = Bytes::from("key");
        let mut probes = members.ask_all(|store| Box::pin(probe(store, key.clone())));
        assert!(block_on(probes.wait_for(1)));

        // A probe leaves the top of the tree alone, and a write can't add to this value.
        let (first, node) = (probes.answers[0].0, (leaf_of(&key) >> 8).to_be_bytes());
        databases[first].put([&b"app\0t\0"[..], &node].concat(), "no integer").unwrap();
        let applied = block_on(members.apply_once(&key, Update::increment(1), probes));
        assert_eq!(applied.map(|(position, _)| position), Ok(1 - first));
        assert_eq!(replicas[1 - first].get(key).unwrap().counter(), 1);
    }
}
