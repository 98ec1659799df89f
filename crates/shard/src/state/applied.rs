//! The state of a range after the entries up to an index.

use std::{collections::VecDeque, iter, mem};

use bytes::Bytes;
use palisade_base::{Planted, Work};
use palisade_clock::Timestamp;
use palisade_control::ControlCommand;
use palisade_map::{MapUpdate, RangeDescriptor, RangeMap};
use palisade_replication::{Entry, EntryKind};
use palisade_storage::{
    Disk, Engine, EngineConfig, FetchedRows, MAX_PREFETCHED_KEYS, Miss, Request, StoredData,
    Ticket, Wanted,
};
use palisade_txn::{Attempt, Command, Commands, CommitCommand, Settled, Verdict};
use palisade_wire::{Outcome, Page, RangeId, ScanRequest, Span, TxnId, crc_hasher};

use super::{
    control::ControlState,
    data::{DataState, EntryContext},
    distributed::Distributed,
    effect::{Effect, NotApplied},
    poisoned_keys::PoisonedKeys,
    scratch::Scratch,
    writes::prefetch_evaluated,
};
use crate::fault::TestFault;

/// The state of a range beside its rows.
#[derive(Debug)]
pub(crate) enum RangeState {
    Data(Box<DataState>),
    Control(Box<ControlState>),
}

/// The state of a range after the entries up to an index.
#[derive(Debug)]
pub(crate) struct Applied {
    /// The rows. Range 0 has none.
    pub(crate) engine: Engine,
    pub(crate) state: RangeState,
    /// Index of the last entry applied to the state.
    pub(crate) index: u64,
    /// Digest of every entry applied so far, in order.
    pub(crate) digest: u32,
    pub(crate) poisoned: PoisonedKeys,
}

/// A state that was rebuilt from all parts of a snapshot.
#[derive(Debug)]
pub(crate) struct Built {
    pub(crate) data: StoredData,
    pub(crate) state: RangeState,
    /// Index of the last entry that it includes, and the digest of all of them.
    pub(crate) index: u64,
    pub(crate) digest: u32,
    /// Timestamp of the last commit in the state.
    pub(crate) last_ts: Timestamp,
}

impl Built {
    /// Returns the state before the first entry. `first` is the cluster's first range map.
    pub(crate) fn initial(range: RangeId, first: &RangeMap, config: &EngineConfig) -> Self {
        let state = match range {
            RangeId::CONTROL => RangeState::Control(Box::new(ControlState::new(first.clone()))),
            _ => RangeState::Data(Box::default()),
        };
        Self {
            data: StoredData::empty(config),
            state,
            index: 0,
            digest: 0,
            last_ts: Timestamp::ZERO,
        }
    }
}

impl RangeState {
    pub(crate) fn data(&self) -> Option<&DataState> {
        if let Self::Data(data) = self { Some(data) } else { None }
    }

    pub(crate) fn control(&self) -> Option<&ControlState> {
        if let Self::Control(control) = self { Some(control) } else { None }
    }

    /// Returns about how many bytes a snapshot takes without its rows.
    pub(crate) fn bytes(&self) -> u64 {
        match self {
            Self::Data(data) => data.bytes(),
            Self::Control(control) => control.bytes(),
        }
    }

    /// Returns what has changed since the cluster's first range map.
    pub(crate) fn map_updates(&self) -> Vec<MapUpdate> {
        self.control().map(|control| control.map.updates()).unwrap_or_default()
    }

    /// See [`DataState::is_pending_child`].
    pub(crate) fn is_pending_child(&self) -> bool {
        self.data().is_some_and(|data| data.is_pending_child)
    }

    /// Returns the timestamp from which on the rows are whole, or `None` during a restore.
    pub(crate) fn restored_ts(&self) -> Option<Timestamp> {
        self.data().map_or(Some(Timestamp::ZERO), |data| data.restore.ended_ts)
    }

    /// Returns true if the range has change feeds, or inherits some.
    pub(crate) fn has_change_feeds(&self) -> bool {
        self.data().is_some_and(|data| !data.change_feeds.is_empty())
    }

    /// Returns the hold of the change feeds, as if none had reached its limit.
    fn held_ts(&self) -> Option<Timestamp> {
        self.data()?.change_feeds.held_ts(Timestamp::ZERO)
    }

    /// Returns the state of the distributed transactions, or `None` for range 0.
    pub(crate) fn distributed(&self) -> Option<&Distributed> {
        Some(&self.data()?.distributed)
    }

    /// Returns the outcome of a commit, if it is remembered.
    pub(crate) fn outcome_of(&self, txn: TxnId) -> Option<Settled> {
        self.data()?.outcomes.outcome_of(txn)
    }
}

impl Applied {
    /// Opens the state of a range. For `random`, see [`Ticket::first`].
    pub(crate) fn open(
        built: Built,
        descriptor: &RangeDescriptor,
        config: EngineConfig,
        random: u64,
    ) -> Self {
        let Built { data, state, index, digest, .. } = built;
        let (begin, end) =
            (descriptor.start.clone().into(), descriptor.end.clone().map(Bytes::from));
        let first_ticket = Ticket::first(descriptor.range.0, random);
        let mut engine = Engine::open(data, Span { begin, end }, config, first_ticket);
        engine.request(Request::ResumeHold(state.held_ts()));
        Self { engine, state, index, digest, poisoned: PoisonedKeys::default() }
    }

    /// Replaces the state by a received one, which is in the log.
    pub(crate) fn replace(&mut self, built: Built, disk: &mut Disk) {
        self.engine.replace(built.data, built.state.held_ts(), disk);
        (self.state, self.index, self.digest) = (built.state, built.index, built.digest);
        self.poisoned = PoisonedKeys::default();
    }

    /// Makes a pending child hold all versions until its seal.
    pub(crate) fn inherit_hold(&mut self) {
        if let RangeState::Data(data) = &mut self.state {
            data.change_feeds.inherit(Vec::new(), &mut self.engine);
        }
    }

    /// Prefetches the first key of each of the next entries. Returns how many entries this covers.
    pub(crate) fn prefetch(&self, entries: &VecDeque<Entry>) -> usize {
        let count = entries.len().min(MAX_PREFETCHED_KEYS);
        // A single entry would wait for the same memory here.
        if count > 1 && self.state.data().is_some() {
            let entries = entries.iter().take(count);
            self.engine
                .prefetch(entries.filter_map(|entry| CommitCommand::first_key(&entry.payload)));
        }
        count
    }

    /// Applies the next entry. Adds the effect of each command to [`Scratch::effects`], and none
    /// for the start of a term. Versions that a read at `oldest_ts` or later sees are kept.
    ///
    /// # Errors
    ///
    /// [`NotApplied`]. The index stays before an entry that is unreadable.
    ///
    /// # Panics
    ///
    /// If the entry does not follow the last one.
    pub(crate) fn apply(
        &mut self,
        entry: &Entry,
        oldest_ts: Timestamp,
        planted: Planted<TestFault>,
        work: &mut Work,
        scratch: &mut Scratch,
    ) -> Result<(), NotApplied> {
        let Entry { index, kind, ref payload, .. } = *entry;
        assert_eq!(index, self.index + 1, "entries are applied out of order");
        let Scratch { commands, effects, skips_steps, parts: spare, .. } = scratch;
        let mut applied = Ok(());
        match (kind, &mut self.state) {
            (EntryKind::Command, _) if payload.is_empty() => {}
            (EntryKind::Command, RangeState::Data(data)) => {
                Command::decode_all(payload, spare, commands)?;
                prefetch_evaluated(&self.engine, commands);
                let mut cx = EntryContext { index, payload, planted, work, spare, garbage: 0 };
                let state = (&mut **data, &mut self.engine, &mut self.poisoned);
                let is_step = matches!(commands[0], Command::Prepare(_) | Command::Resolve { .. });
                let wanted = (!(is_step && *skips_steps)).then_some(effects);
                applied = apply_each(state, commands, &mut cx, wanted);
                if cx.garbage > 0 {
                    self.engine.collect(oldest_ts, cx.garbage);
                }
            }
            (EntryKind::Command, RangeState::Control(control)) => {
                let mut command = ControlCommand::from_bytes(payload)?;
                if let ControlCommand::UpdatePolicy { update, .. } = &mut command {
                    work.keys(control.policy.get().users().len(), control.policy.bytes());
                    if planted.is(TestFault::RepeatPolicyUpdates) {
                        update.base = control.policy.number();
                    }
                }
                effects.push(control.apply(command));
            }
            (EntryKind::Members, _) => effects.push(Effect::done()),
            (EntryKind::Seal, RangeState::Data(data)) => {
                if mem::take(&mut data.is_pending_child) {
                    // The entries so far differ from node to node.
                    self.digest = 0;
                    data.change_feeds.end_inheritance(&mut self.engine);
                }
                self.engine.raise(Command::proposed_ts_of(payload));
            }
            (EntryKind::Seal, RangeState::Control(_)) => {}
        }
        if !matches!(applied, Err(NotApplied::Unreadable(_))) {
            self.end_entry(entry);
        }
        applied
    }

    /// Applies the next entry like [`Applied::apply`] if it only puts and deletes keys, and passes
    /// the outcome of each commit to `answer`. Returns how many keys could have been read in the
    /// same time, or `None` if the entry is left to `apply`.
    #[inline]
    pub(crate) fn apply_blind(
        &mut self,
        entry: &Entry,
        oldest_ts: Timestamp,
        planted: Planted<TestFault>,
        answer: impl FnMut(Outcome),
    ) -> Option<usize> {
        let RangeState::Data(data) = &mut self.state else { return None };
        let is_next_command = entry.index == self.index + 1 && entry.kind == EntryKind::Command;
        if !is_next_command || self.poisoned.lacks_rows || !self.poisoned.is_empty() {
            return None;
        }
        let Entry { index, term, ref payload, .. } = *entry;
        let next_digest = || digest(self.digest, index, term, payload);
        // The CRC loads a batch into the caches faster than the walk from command to command.
        let early = Commands::of(payload).is_batch_of_commits().then(next_digest);
        let read_keys = data.apply_blind(&mut self.engine, payload, oldest_ts, planted, answer)?;
        (self.index, self.digest) = (index, early.unwrap_or_else(next_digest));
        Some(read_keys)
    }

    #[inline]
    fn end_entry(&mut self, Entry { index, term, payload, .. }: &Entry) {
        (self.index, self.digest) = (*index, digest(self.digest, *index, *term, payload));
    }

    /// See [`DataState::missing`].
    pub(crate) fn missing(&self, payload: &Bytes) -> Vec<Wanted> {
        self.state.data().map(|data| data.missing(&self.engine, payload)).unwrap_or_default()
    }

    /// See [`DataState::look_up`].
    pub(crate) fn look_up(&self, attempt: &Attempt, now_ts: Timestamp) -> Verdict {
        let last_ts = self.engine.last_ts();
        self.state.data().map_or(Verdict::New, |data| data.look_up(attempt, now_ts, last_ts))
    }

    /// Returns about how many bytes a snapshot takes.
    pub(crate) fn snapshot_bytes(&self) -> u64 {
        self.engine.sizes().rows_bytes + self.state.bytes()
    }

    /// Returns the highest timestamp at which nothing can change any more: below the prepare
    /// timestamps of all prepared transactions. `None` if the rows of that time were collected.
    pub(crate) fn settled_ts(&self) -> Option<Timestamp> {
        let prepare_ts = self.state.distributed().and_then(|it| it.prepared.lowest_prepare_ts());
        let last_ts = self.engine.last_ts();
        let settled_ts =
            prepare_ts.map_or(last_ts, |prepare_ts| prepare_ts.previous().min(last_ts));
        (settled_ts >= self.engine.status().watermark_ts).then_some(settled_ts)
    }

    /// Returns a page of a scan or of a watch, from the latest state or as of `as_of`.
    ///
    /// # Errors
    ///
    /// [`Miss`].
    pub(crate) fn page(
        &self,
        scan: &ScanRequest,
        as_of: Option<Timestamp>,
        fetched: &FetchedRows,
        work: &mut Work,
    ) -> Result<Box<Page>, Miss> {
        let Some(after_ts) = scan.after_ts else {
            return self.engine.scan(scan, as_of, fetched, work);
        };
        let at_ts = as_of.or_else(|| self.settled_ts()).ok_or(Miss::Collected)?;
        self.engine.changes(scan, (after_ts, at_ts), work)
    }
}

/// Takes the decoded commands of an entry, applies them, and adds their `effects`, if wanted.
/// Returns the error of the last one that was not applied.
#[inline]
fn apply_each(
    (data, engine, poisoned): (&mut DataState, &mut Engine, &mut PoisonedKeys),
    commands: &mut Vec<Command>,
    cx: &mut EntryContext<'_>,
    mut effects: Option<&mut Vec<Effect>>,
) -> Result<(), NotApplied> {
    let (may_be_poisoned, entry, mut result) = (poisoned.begin_entry(), cx.payload, Ok(()));
    let mut unused = Effect::done();
    for (encoded, command) in Commands::of(entry).zip(commands.iter_mut()) {
        let effect = effects.as_mut().map_or(&mut unused, |effects| {
            effects.extend(iter::once_with(Effect::done));
            effects.last_mut().expect("it was added")
        });
        let (payload, command) =
            (|| entry.slice_ref(encoded.payload), (command, encoded.fingerprint));
        // An earlier command may have poisoned the first key.
        let applied = if may_be_poisoned || !poisoned.is_empty() {
            let apply = |data: &mut DataState, engine: &mut Engine| {
                let mut effect = Effect::done();
                data.apply(engine, command, cx, &mut effect).map(|()| effect)
            };
            poisoned.apply((data, engine), &payload(), apply).map(|it| *effect = it)
        } else {
            data.apply(engine, command, cx, effect)
        };
        engine.end_writes();
        if applied.is_err() {
            (result, *effect) = (applied, Effect::of_skipped(&payload()));
        }
        poisoned.add_lost(effect);
    }
    commands.clear();
    result
}

fn digest(before: u32, index: u64, term: u64, payload: &[u8]) -> u32 {
    let mut hasher = crc_hasher();
    // Continuing a CRC is the same as adding it to the next four bytes. One update takes both
    // numbers, because CRC-32 takes a slower path for less than 16 bytes.
    hasher.update([index ^ u64::from(before), term].map(u64::to_le_bytes).as_flattened());
    hasher.update(payload);
    hasher.finalize()
}

#[cfg(test)]
impl Applied {
    /// Returns a state with an engine for all keys, and without a disk.
    pub(crate) fn in_memory(state: RangeState, data: StoredData, digest: u32) -> Self {
        let all_keys = Span { begin: Bytes::new(), end: None };
        let engine = Engine::open(data, all_keys, EngineConfig::default(), Ticket::default());
        Self { engine, state, index: 0, digest, poisoned: PoisonedKeys::default() }
    }

    /// Applies a command as the next entry.
    pub(crate) fn apply_command(&mut self, payload: Bytes, oldest_ts: Timestamp) {
        let entry = Entry { index: self.index + 1, term: 1, kind: EntryKind::Command, payload };
        let (work, scratch) = (&mut Work::new(u32::MAX), &mut Scratch::default());
        self.apply(&entry, oldest_ts, Planted::default(), work, scratch).unwrap();
    }
}

#[cfg(test)]
mod tests {
    use palisade_wire::{Commit, CommitRequest, Rejection, RowHeader, SessionId};

    use super::*;

    /// Replicas of all releases compare it.
    #[test]
    fn digest_continues_one_crc() {
        let entries = [(1, 1, &b"first"[..]), (u64::MAX, 7, b""), (3, 1 << 40, b"third")];
        let (mut all, mut sum) = (Vec::new(), 0);
        for (index, term, payload) in entries {
            all.extend([&index.to_le_bytes()[..], &u64::to_le_bytes(term), payload].concat());
            sum = digest(sum, index, term, payload);
            assert_eq!(sum, crc32fast::hash(&all));
        }
    }

    #[test]
    fn snapshot_without_the_held_history_is_reported() {
        let empty = || Applied::in_memory(RangeState::Data(Box::default()), Default::default(), 0);
        for is_held in [false, true] {
            let (mut sender, mut disk) = (empty(), Disk::default());
            if is_held {
                sender.inherit_hold();
            }
            let (data, index, digest, last_ts) = Default::default();
            empty().replace(Built { data, state: sender.state, index, digest, last_ts }, &mut disk);
            assert_eq!(disk.counters().shortened_histories, u64::from(is_held));
        }
    }

    /// Returns a commit that may be a retry, reuse an id, or have expired.
    fn blind_commit(random: &mut fastrand::Rng, now_us: u64) -> CommitCommand {
        let ts = Timestamp::from_physical_us;
        let sequence = now_us + random.u64(0..4);
        // Half of the commits with one id are equal.
        let mut content = fastrand::Rng::with_seed(2 * sequence + random.u64(0..2));
        let commit = (0..content.u8(1..40)).fold(Commit::new(), |commit, _| {
            let key = vec![content.u8(0..20)];
            match content.u8(0..4) {
                0 => commit.delete(key),
                1 => commit.put(key, RowHeader::lasting(ts(1)).join(b"looks like a header")),
                _ => commit.put(key, vec![7; content.usize(0..3)]),
            }
        });
        let (txn, expires_ts) = (TxnId { session: SessionId(1), sequence }, ts(now_us + 2));
        let request = CommitRequest { txn, settled_below: now_us, expires_ts, commit };
        CommitCommand { proposed_ts: ts(now_us + random.u64(0..4)), request }
    }

    #[test]
    fn blind_commits_have_the_same_effect_in_place_and_in_batches() {
        let empty = || Applied::in_memory(RangeState::Data(Box::default()), Default::default(), 0);
        let [mut singly, mut decoded, mut in_place] = [(); 3].map(|()| empty());
        let (mut random, mut outcomes) = (fastrand::Rng::with_seed(1), Vec::new());
        let (oldest_ts, planted) = (Timestamp::ZERO, Planted::default());
        let apply = |state: &mut Applied, payload| {
            let entry =
                Entry { index: state.index + 1, term: 1, kind: EntryKind::Command, payload };
            let (mut work, mut scratch) = (Work::new(u32::MAX), Scratch::default());
            state.apply(&entry, oldest_ts, planted, &mut work, &mut scratch).unwrap();
            (Vec::from_iter(scratch.effects.into_iter().map(|it| it.outcome)), work.used())
        };
        for index in 1..500 {
            let commit = |_| Command::Commit(blind_commit(&mut random, 10 + index / 2));
            let commits: Vec<_> = (0..=index % 4).map(commit).collect();
            let expected = commits.iter().flat_map(|it| apply(&mut singly, it.to_payload()).0);
            let expected: Vec<_> = expected.collect();
            // A batch of one is that commit.
            let payload = Command::Batch(commits).to_payload();
            let entry = Entry { index, term: 1, kind: EntryKind::Command, payload };
            let (mut answers, mut work) = (Vec::new(), Work::new(u32::MAX));
            let keys = in_place.apply_blind(&entry, oldest_ts, planted, |it| answers.push(it));
            work.keys(keys.unwrap(), 0);
            assert_eq!(answers, expected);
            assert_eq!(apply(&mut decoded, entry.payload), (expected, work.used()));
            outcomes.extend(answers);
            assert_eq!(in_place.digest, decoded.digest);
            let summary = |it: &Applied| {
                let newest = |key| it.engine.newest(&[key]).map(|it| (it.ts, it.value.cloned()));
                let pieces = Vec::from_iter(it.state.data().unwrap().outcomes.to_pieces());
                let rows: Vec<_> = (0..20).map(newest).collect();
                (rows, it.engine.last_ts(), it.engine.memory(0).all_bytes, pieces)
            };
            assert!([&in_place, &decoded].into_iter().all(|it| summary(it) == summary(&singly)));
        }
        for refusal in [Rejection::IdReused, Rejection::Expired] {
            assert!(outcomes.contains(&Outcome::Rejected(refusal)), "{refusal:?}");
        }
    }
}
