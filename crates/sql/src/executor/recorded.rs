//! The results of a statement's volatile functions, which its later tries use again.
//!
//! A later try may make other calls, because it has read other rows. That is harmless for random
//! numbers, whose effects show in the answers. But an advisory lock is held in real time, so no
//! later try can take back what a client has learned of one.

use std::collections::BTreeMap;

use palisade_sql_plan::catalog::keys::Keys;
use palisade_sql_values::{
    error::{Error, Result},
    functions::Effect,
    memory::check_growth,
    types::{Row, Value},
};

use crate::store::AdvisoryLocks;

/// The results that are kept of one function and object. A later try gets other values beyond
/// these, and then other answers.
const MAX_RESULTS: usize = 1 << 21;

#[derive(Default)]
pub(crate) struct Recorded {
    /// By the function, and by its sequence or lock, or else 0.
    calls: BTreeMap<(Effect, i128), Calls>,
    /// True once the client has seen the end of the statement.
    is_answered: bool,
    /// The calls that have freed a lock in earlier tries, and that this one has not reached.
    unlocks_ahead: usize,
    /// The answer of `EXPLAIN`, whose measurements no later try would repeat.
    explanation: Vec<String>,
}

#[derive(Default)]
struct Calls {
    results: Row,
    /// The number of results that the present try has used.
    used: usize,
}

impl Calls {
    /// Counts the calls that only earlier tries have made, and that have taken or freed a lock.
    fn unused_successes(&self) -> usize {
        self.results.iter().skip(self.used).filter(|result| is_success(result)).count()
    }
}

impl Recorded {
    /// Returns about how much memory it takes.
    pub(crate) fn bytes(&self) -> usize {
        32 * self.calls.values().map(|calls| calls.results.len()).sum::<usize>()
            + self.explanation.iter().map(String::len).sum::<usize>()
    }

    pub(crate) fn begin_try(&mut self) {
        self.unlocks_ahead = 0;
        for ((effect, _), calls) in &mut self.calls {
            calls.used = 0;
            if is_unlock(*effect) {
                self.unlocks_ahead += calls.unused_successes();
            }
        }
    }

    pub(crate) fn note_answer(&mut self) {
        self.is_answered = true;
    }

    /// Returns the lines of `EXPLAIN`, or the earlier ones if the client has seen those.
    pub(crate) fn explanation(&mut self, lines: Vec<String>, is_seen: bool) -> Vec<String> {
        if !is_seen {
            self.explanation = lines;
        }
        self.explanation.clone()
    }

    /// Returns the next result of an earlier try, or computes and records one.
    pub(super) async fn once(
        &mut self,
        key: (Effect, i128),
        compute: impl Future<Output = Result<Value>>,
    ) -> Result<Value> {
        let calls = self.calls.entry(key).or_default();
        let result = match calls.results.get(calls.used) {
            Some(result) => {
                self.unlocks_ahead -= usize::from(is_unlock(key.0) && is_success(result));
                result.clone()
            }
            None => compute.await?,
        };
        if calls.used == calls.results.len() && calls.used < MAX_RESULTS {
            calls.results.push(result.clone());
        }
        calls.used += 1;
        check_growth(calls.results.len() * size_of::<Value>(), size_of::<Value>())?;
        Ok(result)
    }

    /// Fails if the next call with a key would take or free a lock or send a signal, and that is
    /// too late. It is also too late if an earlier try has freed a lock after this point.
    pub(super) fn admit_call(&self, key: (Effect, i128)) -> Result<()> {
        let is_new = self.calls.get(&key).is_none_or(|calls| calls.used >= calls.results.len());
        if is_new && (self.is_answered || self.unlocks_ahead > 0) {
            return Err(Error::other_answer());
        }
        Ok(())
    }

    /// Gives up the locks of the session that only earlier tries have taken. Fails if the client
    /// knows of one, or if only those tries have freed one.
    pub(crate) fn end_try(&mut self, locks: &AdvisoryLocks, keys: Keys) -> Result<()> {
        for ((effect, name), calls) in &mut self.calls {
            match effect {
                Effect::Lock { .. } | Effect::Unlock | Effect::UnlockAll
                    if calls.unused_successes() == 0 => {}
                Effect::Lock { is_of_session: true, .. } if !self.is_answered => {
                    for _ in 0..calls.unused_successes() {
                        locks.unlock(Some(&keys.advisory_lock(*name)));
                    }
                    calls.results.truncate(calls.used);
                }
                // Such a lock ends with the transaction.
                Effect::Lock { .. } if !self.is_answered => calls.results.truncate(calls.used),
                Effect::Lock { .. } | Effect::Unlock | Effect::UnlockAll => {
                    return Err(Error::other_answer());
                }
                _ => {}
            }
        }
        Ok(())
    }
}

fn is_unlock(effect: Effect) -> bool {
    matches!(effect, Effect::Unlock | Effect::UnlockAll)
}

/// The functions of locks return a truth value, or nothing if they can't fail.
fn is_success(result: &Value) -> bool {
    !matches!(result, Value::Int(0))
}
