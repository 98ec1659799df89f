//! A copy of the claims under a prefix, which a watch keeps current.
//!
//! The copy is always the state at one timestamp. If the watch has lost changes, a new snapshot
//! replaces the copy, and the differences count as one transaction.

use std::collections::{BTreeMap, VecDeque};

use palisade_client::{
    Bytes, Client, ClientError, DataChange, Prefix, Row, Timestamp, Watch, WatchEvent,
};

use super::{
    claim::{announced, is_receipt},
    error::RecipeError,
    time::snapshot_ts,
    waiting::{next_changes, pause_before_retry},
};

/// What other programs see of a claim.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Announcement {
    pub(super) value: Bytes,
    pub(super) version_ts: Timestamp,
}

impl Announcement {
    /// Returns `None` for a receipt.
    fn decode(
        key: &[u8],
        value: &Bytes,
        version_ts: Timestamp,
    ) -> Result<Option<Self>, RecipeError> {
        if is_receipt(value) {
            return Ok(None);
        }
        Ok(Some(Self { value: announced(key, value)?, version_ts }))
    }
}

/// The claims by their keys.
pub(super) type Claims = BTreeMap<Bytes, Announcement>;

/// The new state of each key that has changed. `None` if its claim is gone.
pub(super) type Changes = BTreeMap<Bytes, Option<Announcement>>;

/// Reads the claims under a prefix at one timestamp.
pub(super) async fn read_claims(
    client: &Client,
    span: Prefix<Bytes>,
) -> Result<Claims, RecipeError> {
    decode_all(client.scan(span).all().await?)
}

fn decode_all(rows: Vec<Row>) -> Result<Claims, RecipeError> {
    let mut claims = Claims::new();
    for Row { key, value, version_ts } in rows {
        claims.extend(Announcement::decode(&key, &value, version_ts)?.map(|claim| (key, claim)));
    }
    Ok(claims)
}

#[derive(Debug)]
pub(super) struct Mirror {
    client: Client,
    prefix: Bytes,
    claims: Claims,
    /// `None` if the next step is a new snapshot.
    watch: Option<Watch>,
    /// Whole transactions that the watch has returned, and that are not applied yet.
    unapplied: VecDeque<WatchEvent>,
}

impl Mirror {
    pub(super) async fn open(client: &Client, span: Prefix<Bytes>) -> Result<Self, RecipeError> {
        let (client, claims, unapplied) = (client.clone(), Claims::new(), VecDeque::new());
        let mut mirror = Self { client, prefix: span.0, claims, watch: None, unapplied };
        mirror.reload().await?;
        Ok(mirror)
    }

    pub(super) fn claims(&self) -> &Claims {
        &self.claims
    }

    /// Waits for the next transaction that changes a claim, and applies it. A future that is
    /// dropped loses no change.
    pub(super) async fn advance(&mut self) -> Result<Changes, RecipeError> {
        loop {
            match self.step().await {
                Ok(changes) if changes.is_empty() => {}
                Ok(changes) => return Ok(changes),
                Err(error) if error.is_retryable() => pause_before_retry().await,
                Err(RecipeError::Client(ClientError::WatchTooOld { .. })) => self.watch = None,
                Err(error) => {
                    self.watch = None;
                    return Err(error);
                }
            }
        }
    }

    async fn step(&mut self) -> Result<Changes, RecipeError> {
        let Some(watch) = &mut self.watch else { return self.reload().await };
        if self.unapplied.is_empty() {
            self.unapplied = next_changes(watch).await?.into();
        }
        let changes = self.take_transaction()?;
        Ok(self.apply(changes))
    }

    async fn reload(&mut self) -> Result<Changes, RecipeError> {
        let snapshot = self.client.snapshot();
        let current = decode_all(snapshot.scan_prefix(&self.prefix).all().await?)?;
        let seen_ts = snapshot_ts(&snapshot, &self.prefix).await?;
        self.watch = Some(self.client.watch_after(Prefix(&self.prefix), seen_ts)?);
        self.unapplied.clear();
        let mut changes: Changes = self.claims.keys().map(|key| (key.clone(), None)).collect();
        changes.extend(current.into_iter().map(|(key, claim)| (key, Some(claim))));
        Ok(self.apply(changes))
    }

    fn take_transaction(&mut self) -> Result<Changes, RecipeError> {
        let first_ts = self.unapplied.front().map(|event| event.commit_ts);
        let mut changes = Changes::new();
        while let Some(event) = self.unapplied.pop_front_if(|it| Some(it.commit_ts) == first_ts) {
            match event.change {
                DataChange::Put { key, value } => {
                    let claim = Announcement::decode(&key, &value, event.commit_ts)?;
                    changes.insert(key, claim);
                }
                DataChange::Delete { key } => changes.extend([(key, None)]),
                DataChange::DeleteSpan(span) => {
                    let deleted = self.claims.keys().filter(|key| span.holds(key));
                    changes.extend(deleted.map(|key| (key.clone(), None)));
                }
            }
        }
        Ok(changes)
    }

    /// Applies changes, and returns those that make a difference.
    fn apply(&mut self, mut changes: Changes) -> Changes {
        changes.retain(|key, new| {
            let old = match new {
                Some(claim) => self.claims.insert(key.clone(), claim.clone()),
                None => self.claims.remove(key),
            };
            old != *new
        });
        changes
    }
}

#[cfg(feature = "embedded")]
#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        recipes::{membership::Membership, time::sleep},
        tests::locks::{POLL, lease, run},
    };

    #[test]
    fn watch_that_is_too_old_resumes_with_the_differences() {
        run(async |db| {
            let (group, lease) = (Membership::new(&db, "g").unwrap(), lease(&db).await);
            let join = async |id: &str| group.join(id, "", lease.clone()).await.unwrap();
            let (_stays, leaves) = (join("stays").await, join("leaves").await);
            let mut mirror = Mirror::open(&db, Prefix("g\0mm".into())).await.unwrap();
            mirror.watch = None;
            leaves.leave().await.unwrap();
            let _joins = join("joins").await;
            let too_old = || db.watch_after(Prefix(&mirror.prefix), Timestamp::ZERO).unwrap();
            while too_old().next_changes().await.is_ok() {
                sleep(POLL).await;
            }
            mirror.watch = Some(too_old());

            let changes = mirror.advance().await.unwrap();
            let changes = Vec::from_iter(changes.iter().map(|(key, it)| (&key[4..], it.is_some())));
            assert_eq!(changes, [(&b"joins"[..], true), (b"leaves", false)]);
            assert_eq!(mirror.claims().len(), 2);
        });
    }
}
