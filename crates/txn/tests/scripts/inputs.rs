//! The inputs of a script. A transaction is a number, and a lower one is older.
//!
//! | input | meaning |
//! | --- | --- |
//! | `commit 7 a 2:b 3:- [classic] [sent]` | puts `a` here and `b` in range 2, and has read in 3 |
//! | parts `+a`, `*3` | adds to `a`; has staged three chunks |
//! | `from 2 MESSAGE 7 …` | a message, as the outputs describe it |
//! | after it: `owner 5`, `term 2`, `expires 9`, `deadline 9` | other values of its fields |
//! | after a vote: `again`, `blocks`, `fails` | it is resent, blocks an older one, or is false |
//! | `read 7 a`, `rollback 7` | takes and releases a lock |
//! | `apply`, `skip` | the next entry takes effect, or is refused |
//! | `tick 20` | so many milliseconds pass |
//! | `failover` | a new term begins, with the same log |
//! | `failover behind` | the same at a replica that has not reached the entry skipped last |
//! | `lease 120`, `log full`, `log free` | change the host |
//! | `locked a`, `free a`, `idle` | check a key, or that nothing is left to do |

use std::{collections::BTreeMap, mem};

use palisade_clock::Timestamp;
use palisade_txn::{
    Admitted, Ballot, Command, DistributedCommit, Host, PrepareRequest, Priority, ReadLock,
    ReadOnlyVote, Settling, Strength, TwoPhaseCommit, TxnMessage, Vote, Waiter, Woken,
};
use palisade_wire::{
    Arithmetic, Commit, CommitProtocol, CommitRequest, Evaluation, LockClaim, LockToken, Outcome,
    Participant, RangeId, Rejection, SessionId, Span, StageRequest, TxnId,
};

use crate::range::{EXPIRES_TS, RANGE, Range, ts};

#[derive(Default)]
pub(crate) struct Leader {
    protocol: TwoPhaseCommit<u64>,
    range: Range,
    tokens: BTreeMap<TxnId, LockToken>,
    skipped: Option<Command>,
}

fn id(word: &str) -> TxnId {
    TxnId { session: SessionId(1), sequence: word.parse().unwrap() }
}

fn priority(txn: TxnId) -> Priority {
    Priority { start_ts: ts(txn.sequence), txn }
}

impl Leader {
    pub(crate) fn new() -> Self {
        let mut leader = Self::default();
        leader.fail_over();
        leader
    }

    /// Returns the outputs of an input.
    pub(crate) fn input(&mut self, line: &str) -> Vec<String> {
        match *line.split_whitespace().collect::<Vec<_>>() {
            ["commit", txn, own, ref words @ ..] => self.commit(id(txn), own, words),
            ["from", from, name, txn, ref words @ ..] => {
                let message = self.message(name, id(txn), words);
                self.protocol.receive(RangeId(from.parse().unwrap()), message, &mut self.range);
            }
            ["read", txn, key] => self.read(id(txn), key),
            ["rollback", txn] => self.range.locks().table.release(id(txn)),
            [verb @ ("apply" | "skip")] => self.apply(verb == "skip"),
            ["tick", ms] => {
                self.range.now_us += 1_000 * ms.parse::<u64>().unwrap();
                if self.wants_ticks() {
                    while self.protocol.release_refused(&mut self.range) {}
                    self.protocol.tick(&mut self.range);
                }
            }
            ["failover"] => self.fail_over(),
            ["failover", "behind"] => {
                self.range.put_back(self.skipped.take().expect("the last entry was skipped"));
                self.fail_over();
            }
            ["lease", until] => self.range.lease_ts = Some(ts(until.parse().unwrap())),
            ["log", state] => self.range.is_full = state == "full",
            [state @ ("locked" | "free"), key] => {
                let lock = (Span::key(key.as_bytes()), Strength::Exclusive);
                let is_free = self.range.locks().is_free(lock, priority(id("99")));
                assert_eq!(is_free, state == "free", "{line}");
            }
            ["idle"] => assert!(!self.wants_ticks(), "{:?}", self.protocol),
            _ => panic!("unknown input: {line}"),
        }
        self.continue_woken();
        mem::take(&mut self.range.outputs)
    }

    fn wants_ticks(&mut self) -> bool {
        self.protocol.wants_ticks() || !self.range.locks().table.is_empty()
    }

    fn continue_woken(&mut self) {
        while let Some(Woken { waiter, result, .. }) = self.range.locks().next_woken() {
            let Waiter::Commit(commit) = waiter else { continue };
            let client = commit.client();
            let result = result.and_then(|()| self.protocol.locked(commit, &mut self.range));
            if let (Some(client), Err(rejection)) = (client, result) {
                self.range.reply(client, Outcome::Rejected(rejection));
            }
        }
    }

    fn fail_over(&mut self) {
        for (client, rejection) in mem::take(&mut self.protocol).end_term() {
            self.range.reply(client, Outcome::Rejected(rejection));
        }
        self.range.begin_term();
        self.protocol.begin_term(self.range.unapplied.clone().into(), &mut self.range);
    }

    fn apply(&mut self, skips: bool) {
        let (index, command) = self.range.next_entry();
        self.skipped = skips.then(|| command.clone());
        let settling = if skips {
            Settling::without_effect(&command)
        } else {
            self.range.apply(index, command)
        };
        let answer = settling.as_ref().and_then(|it| self.protocol.applied(it, &mut self.range));
        let outcome = match settling {
            Some(Settling::Decided { commit_ts: Some(commit_ts), .. }) => {
                Outcome::Committed { commit_ts, waited_us: 0 }
            }
            _ => Outcome::Rejected(Rejection::Unknown),
        };
        if let Some(client) = self.range.waiting.remove(&index) {
            self.range.reply(client, answer.unwrap_or(outcome));
        }
        if self.protocol.can_advance() {
            self.protocol.advance(&mut self.range);
        }
    }

    fn claim(&self, owner: TxnId) -> LockClaim {
        LockClaim {
            owner,
            start_ts: Some(ts(owner.sequence)),
            token: self.tokens.get(&owner).copied(),
        }
    }

    fn read(&mut self, txn: TxnId, key: &str) {
        let (claim, lock) = (self.claim(txn), (Span::key(key.as_bytes()), Strength::Exclusive));
        let locks = self.range.locks();
        self.tokens.insert(txn, locks.table.enter(claim, Timestamp::ZERO, 0).unwrap().token);
        let (lock, priority) = (Some(lock), priority(txn));
        locks.lock_read((), ReadLock { lock, priority, may_escalate: true, number: 0 }, 0).unwrap();
    }

    fn part(&mut self, txn: TxnId, range: RangeId, word: &str) -> Participant {
        let mut commit = Commit::new();
        match word.split_at(1) {
            ("-", _) => {}
            ("+", key) => commit = commit.compute(key.to_owned(), Arithmetic::Add(1)),
            ("*", chunks) => commit.staged_chunks = chunks.parse().unwrap(),
            _ => commit = commit.put(word.to_owned(), "value"),
        }
        for number in 0..commit.staged_chunks {
            let (writes, expires_ts) = (Commit::new().put(format!("row{number}"), ""), EXPIRES_TS);
            self.range.stages.add(
                0,
                &StageRequest { txn, expires_ts, number, writes, later_bytes: 0 },
                true,
            );
        }
        Participant { range, settled_below: 0, claim: self.claim(txn), commit, is_sent: false }
    }

    fn commit(&mut self, txn: TxnId, own: &str, words: &[&str]) {
        let Participant { claim, commit, .. } = self.part(txn, RANGE, own);
        let others = words.iter().filter_map(|word| word.split_once(':'));
        let others =
            others.map(|(range, word)| self.part(txn, RangeId(range.parse().unwrap()), word));
        let is_sent = words.contains(&"sent");
        let participants: Vec<_> = others.map(|part| Participant { is_sent, ..part }).collect();
        let is_classic = words.contains(&"classic");
        let commit = DistributedCommit {
            request: CommitRequest { txn, settled_below: 0, expires_ts: EXPIRES_TS, commit },
            claim,
            expects_read_only_votes: participants.iter().all(|part| part.commit.is_empty()),
            participants,
            protocol: if is_classic { CommitProtocol::Classic } else { CommitProtocol::Parallel },
        };
        match self.protocol.commit(txn.sequence, commit, Timestamp::ZERO, &mut self.range) {
            Ok(Admitted::Pending) => {}
            Ok(Admitted::LostLocks(_)) => self.range.outputs.push("lost locks".into()),
            Err(rejection) => self.range.reply(txn.sequence, Outcome::Rejected(rejection)),
        }
    }

    fn message(&mut self, name: &str, txn: TxnId, words: &[&str]) -> TxnMessage {
        let has = |word| words.contains(&word);
        let after =
            |word| words.windows(2).find(|it| it[0] == word).map(|it| it[1].parse().unwrap());
        let (at, expires_ts) = (after("at").map(ts), after("expires").map_or(EXPIRES_TS, ts));
        let ballot = Ballot { term: after("term").unwrap_or(1), begun_ts: Timestamp::ZERO };
        match name {
            "Prepare" => {
                let (mut part, accepts_read_only) =
                    (self.part(txn, RANGE, words[0]), has("read-only"));
                part.claim.owner.sequence = after("owner").unwrap_or(txn.sequence);
                TxnMessage::Prepare(Box::new(PrepareRequest {
                    txn,
                    expires_ts,
                    part,
                    ballot,
                    accepts_read_only,
                }))
            }
            "Vote" => TxnMessage::Vote(Vote {
                evaluation: if has("fails") { Evaluation::Fails(0) } else { Evaluation::PLAIN },
                deadline_ts: after("deadline").map_or(Timestamp::MAX, ts),
                read_only: after("until").map(|us| ReadOnlyVote { ballot, until_ts: ts(us) }),
                blocks_older: has("blocks"),
                is_repeated: has("again"),
                ..Vote::new(txn, expires_ts, at.ok_or(Rejection::LogFull))
            }),
            "Decision" => TxnMessage::Decision { txn, expires_ts, commit_ts: at },
            "Release" => TxnMessage::Release { txn, ballot, commit_ts: at.unwrap() },
            "Prevent" => TxnMessage::Prevent { txn, expires_ts },
            "Prevented" => TxnMessage::Prevented { txn, expires_ts },
            "Done" => TxnMessage::Done { txn },
            _ => panic!("unknown message: {name}"),
        }
    }
}
