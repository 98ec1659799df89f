//! A host without rows or replicas. It describes each proposal and each effect in words.

use std::collections::{BTreeMap, VecDeque};

use palisade_base::Planted;
use palisade_clock::{Interval, Now, Timestamp};
use palisade_txn::{
    Admission, Attempt, Command, Decided, Effect, EntryId, Host, Installed, LockManager, LockTable,
    OutcomeTable, Prepare, Prepared, PreparedTable, Settled, Settling, StageTable, TxnMap,
    TxnMessage, View, Vote,
};
use palisade_wire::{Evaluation, Outcome, RangeId, RangeIds, Rejection, TxnId};

pub(crate) const RANGE: RangeId = RangeId(1);
pub(crate) const EXPIRES_TS: Timestamp = Timestamp::MAX_COMMIT;
const WALL_US: u64 = 100;

pub(crate) fn ts(physical_us: u64) -> Timestamp {
    Timestamp::from_physical_us(physical_us)
}

/// The client of a transaction is its number.
pub(crate) type Locks = LockManager<u64, ()>;

#[derive(Default)]
pub(crate) struct Range {
    pub(crate) outputs: Vec<String>,
    pub(crate) now_us: u64,
    pub(crate) is_full: bool,
    pub(crate) lease_ts: Option<Timestamp>,
    pub(crate) stages: StageTable,
    /// The clients that wait for entries, by index.
    pub(crate) waiting: BTreeMap<u64, u64>,
    pub(crate) unapplied: VecDeque<(u64, Command)>,
    term: u64,
    begun_at: u64,
    applied_index: u64,
    last_ts: Timestamp,
    locks: Option<Locks>,
    prepared: PreparedTable,
    decided: TxnMap<Decided>,
    outcomes: OutcomeTable,
}

impl Range {
    pub(crate) fn begin_term(&mut self) {
        (self.term, self.begun_at) = (self.term + 1, self.last_index());
        let mut table = LockTable::new(RANGE, 0);
        table.begin_term(self.term);
        self.locks = Some(Locks::new(table, Planted::default()));
        self.waiting.clear();
    }

    fn last_index(&self) -> u64 {
        self.applied_index + self.unapplied.len() as u64
    }

    /// Moves past the next entry, without applying it.
    pub(crate) fn next_entry(&mut self) -> (u64, Command) {
        let (index, command) = self.unapplied.pop_front().expect("an entry is unapplied");
        self.applied_index = index;
        self.locks().applied(index);
        (index, command)
    }

    /// Undoes [`Range::next_entry`].
    pub(crate) fn put_back(&mut self, command: Command) {
        self.unapplied.push_front((self.applied_index, command));
        self.applied_index -= 1;
    }

    /// Applies a command whose conditions hold, and that is the first of its kind.
    pub(crate) fn apply(&mut self, index: u64, command: Command) -> Option<Settling> {
        Some(match command {
            Command::Prepare(prepare) => {
                let (txn, prepare_ts, evaluation) =
                    (prepare.txn, prepare.proposed_ts, Evaluation::PLAIN);
                let footprint = self.stages.footprint(txn, prepare.writes.staged_chunks);
                self.stages.remove(txn);
                self.prepared.insert(Prepared {
                    index,
                    prepare_ts,
                    prepare,
                    fingerprint: 0,
                    evaluation,
                    footprint,
                    installed: None,
                });
                Settling::Prepared(txn)
            }
            Command::Resolve { txn, commit_ts } => {
                let Prepare { coordinator, participants, .. } =
                    *self.prepared.remove(txn).unwrap().prepare;
                let decided = self.decide(txn, commit_ts, participants);
                if coordinator == RANGE { decided } else { Settling::Resolved { txn, coordinator } }
            }
            Command::Decide(it) => {
                self.decide(it.request.txn, it.commits.then_some(it.proposed_ts), it.participants)
            }
            Command::Prevent { txn, expires_ts, coordinator, .. } => {
                self.decide(txn, None, RangeIds::new());
                Settling::Prevented { txn, expires_ts, coordinator }
            }
            Command::Install { txn, commit_ts, step } => {
                self.prepared.set_installed(txn, Installed { commit_ts, steps: step + 1 });
                Settling::Installed { txn, commit_ts, step, written_bytes: 0 }
            }
            Command::Forget(txns) => {
                txns.into_iter().for_each(|txn| drop(self.decided.remove(txn)));
                return None;
            }
            other => unreachable!("{other:?}"),
        })
    }

    fn decide(
        &mut self,
        txn: TxnId,
        commit_ts: Option<Timestamp>,
        participants: RangeIds,
    ) -> Settling {
        let (expires_ts, evaluation) = (EXPIRES_TS, Some((Evaluation::PLAIN, self.last_ts)));
        let attempt = Attempt { txn, fingerprint: 0, settled_below: 0, expires_ts };
        self.outcomes
            .record_decided(&attempt, commit_ts.map_or(Settled::Aborted, Settled::Committed));
        if let Some(commit_ts) = commit_ts.filter(|_| !participants.is_empty()) {
            let participants = participants.clone();
            self.decided.insert(txn, Decided { commit_ts, expires_ts, participants });
        }
        Settling::Decided { txn, expires_ts, commit_ts, participants, evaluation }
    }

    pub(crate) fn reply(&mut self, client: u64, outcome: Outcome) {
        let outcome = match outcome {
            Outcome::Committed { commit_ts, .. } => decision(Some(commit_ts)),
            Outcome::Rejected(Rejection::NotServing { .. }) => "NotServing".into(),
            Outcome::Rejected(rejection) => format!("{rejection:?}"),
            Outcome::PartsFailed { conditions, .. } => format!("fails in {}", conditions[0].0.0),
            other => unreachable!("{other:?}"),
        };
        self.outputs.push(format!("reply {client} {outcome}"));
    }
}

impl Host for Range {
    type Client = u64;
    type Read = ();

    fn view(&self) -> View<'_> {
        let wall = Interval { earliest_us: WALL_US, latest_us: WALL_US };
        View {
            range: RANGE,
            term: self.term,
            replicas: 3,
            was_recovered: false,
            is_draining: false,
            is_caught_up: self.applied_index >= self.begun_at,
            applied_index: self.applied_index,
            applied_ts: self.last_ts,
            prepared: &self.prepared,
            decided: &self.decided,
            stages: &self.stages,
            outcomes: &self.outcomes,
            now: Now { monotonic_us: self.now_us, wall },
            round_trip_us: 0,
            planted: Planted::default(),
        }
    }

    fn locks(&mut self) -> &mut Locks {
        self.locks.as_mut().expect("a term has begun")
    }

    fn tick_clock(&mut self) -> Timestamp {
        Timestamp::ZERO
    }

    fn next_commit_ts(&self) -> Result<Timestamp, Rejection> {
        Ok(ts(WALL_US.max(self.last_ts.physical_us() + 1)))
    }

    fn lease_ts(&self) -> Option<Timestamp> {
        self.lease_ts
    }

    fn may_have_lost_outcome(&self, _: TxnId) -> bool {
        false
    }

    fn admit(&mut self, _: Admission<'_>) -> Result<(), Rejection> {
        Ok(())
    }

    fn propose(&mut self, command: &Command) -> Result<EntryId, Rejection> {
        if self.is_full {
            return Err(Rejection::Overloaded);
        }
        let (name, txn, detail) = match command {
            Command::Prepare(it) => ("Prepare", it.txn, String::new()),
            Command::Decide(it) => {
                ("Decide", it.request.txn, decision(it.commits.then_some(it.proposed_ts)))
            }
            Command::Resolve { txn, commit_ts } => ("Resolve", *txn, decision(*commit_ts)),
            Command::Prevent { txn, .. } => ("Prevent", *txn, String::new()),
            Command::Install { txn, step, .. } => ("Install", *txn, format!("step {step}")),
            Command::Forget(txns) => ("Forget", txns[0], String::new()),
            other => unreachable!("{other:?}"),
        };
        self.outputs.push(format!("log {name} {} {detail}", txn.sequence).trim().into());
        self.last_ts = self.last_ts.max(Command::proposed_ts_of(&command.to_payload()));
        self.unapplied.push_back((self.last_index() + 1, command.clone()));
        Ok((self.last_index(), self.term))
    }

    fn propose_prepare(&mut self, prepare: &Prepare) -> Result<EntryId, Rejection> {
        self.propose(&Command::Prepare(Box::new(prepare.clone())))
    }

    fn emit(&mut self, effect: Effect<u64>) {
        let output = match effect {
            Effect::Send { to, message, .. } => format!("to {} {}", to.0, describe(message)),
            Effect::Reply(client, outcome) | Effect::ReplyCommitted { client, outcome, .. } => {
                return self.reply(client, outcome);
            }
            Effect::ReplyWhenApplied(client, (index, _)) => {
                return self.waiting.extend([(index, client)]);
            }
            Effect::ConfirmDone(_, txn) => format!("confirm Done {}", txn.sequence),
            Effect::RaiseTimestamps(ts) => {
                self.last_ts = self.last_ts.max(ts);
                format!("raise {}", ts.physical_us())
            }
            Effect::HoldReads(_) => "hold reads".into(),
            Effect::DeferLastEntry => "defer".into(),
        };
        self.outputs.push(output.trim().into());
    }
}

fn decision(commit_ts: Option<Timestamp>) -> String {
    commit_ts.map_or("abort".into(), |ts| format!("at {}", ts.physical_us()))
}

fn describe(message: TxnMessage) -> String {
    let flag = |is_set, word: &str| if is_set { word.into() } else { String::new() };
    let (name, txn, detail) = match message {
        TxnMessage::Prepare(it) => ("Prepare", it.txn, flag(it.accepts_read_only, "read-only")),
        TxnMessage::Vote(Vote { txn, vote, read_only, blocks_older, .. }) => {
            let until = read_only.map(|it| format!(" until {}", { it.until_ts }.physical_us()));
            ("Vote", txn, decision(vote.ok()) + &until.unwrap_or(flag(blocks_older, " blocks")))
        }
        TxnMessage::Decision { txn, commit_ts, .. } => ("Decision", txn, decision(commit_ts)),
        TxnMessage::Release { txn, commit_ts, .. } => ("Release", txn, decision(Some(commit_ts))),
        TxnMessage::Prevent { txn, .. } => ("Prevent", txn, String::new()),
        TxnMessage::Prevented { txn, .. } => ("Prevented", txn, String::new()),
        TxnMessage::Done { txn } => ("Done", txn, String::new()),
    };
    format!("{name} {} {detail}", txn.sequence)
}
