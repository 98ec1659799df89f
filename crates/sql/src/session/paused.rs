//! A statement that pauses between the fetches of its cursor or its portal.
//!
//! The statement owns the session's transaction while it runs. So it takes its locks, notes its
//! reads and is replayed like any other, and a session has at most one.
//!
//! What becomes of it depends on the next statement:
//! - One that fetches from it lets it continue until it has those rows.
//! - One that fetches from another cursor, closes one, or is only prepared, leaves it paused.
//! - An error, `ROLLBACK TO` or the end of the transaction ends it, and so does any statement once
//!   its cursor is closed. Its other rows have no effect.
//! - Any other statement lets it run to its end first, and its rows are kept. So does a commit if
//!   its cursor has `WITH HOLD`.

use std::{
    cell::{Cell, OnceCell, RefCell},
    future::poll_fn,
    mem,
    pin::Pin,
    rc::{Rc, Weak},
    task::Poll,
};

use futures_util::future::LocalBoxFuture;
use palisade_sql_values::error::{Error, Result, Retry};

use super::{
    answer::{Header, Output},
    block::Block,
    kept_rows::KeptRows,
    step::{HELD_BYTES, Outcome, Step},
};
use crate::{executor::SessionValues, slices::let_others_run};

/// Ends a statement early, with its error.
pub(super) type Stop<'a> = Pin<&'a mut (dyn Future<Output = Error> + 'a)>;

/// What a statement has yielded so far. Its cursor or its portal owns it.
#[derive(Debug)]
pub(super) struct Answer {
    pub(super) rows: KeptRows,
    /// The command tag or the error, once no further row follows.
    pub(super) end: Option<Result<String>>,
}

impl Answer {
    /// Returns the error with which it has ended, if any.
    pub(super) fn check_end(&self) -> Result<()> {
        self.end.clone().transpose().map(drop)
    }
}

pub(super) struct Paused {
    statement: LocalBoxFuture<'static, Ended>,
    link: Rc<Link>,
    pub(super) answer: Weak<RefCell<Answer>>,
    /// True if its rows outlast a commit.
    pub(super) is_held: bool,
    /// These two are those of its transaction, for the statements that are prepared meanwhile.
    pub(super) now_us: i64,
    pub(super) has_own_catalog: bool,
}

/// What the session gets back.
pub(super) struct Ended {
    pub(super) block: Block,
    pub(super) values: SessionValues,
    pub(super) outcome: Result<Outcome>,
}

/// The state that a statement shares with the session that resumes it.
#[derive(Default)]
struct Link {
    /// The rows after which it pauses again. With 0, it ends.
    wanted_rows: Cell<u64>,
    /// The messages with which it has just paused.
    messages: Cell<Option<Vec<u8>>>,
    /// The error of a `stop` that has reached it.
    interruption: OnceCell<Error>,
}

impl Output for Rc<Link> {
    fn wanted_rows(&self) -> u64 {
        self.wanted_rows.get()
    }

    fn wants_rows_before_error(&self) -> bool {
        true
    }

    async fn send(&mut self, _: Option<Header<'_>>, messages: &[u8], _: u64) -> Result<bool> {
        // A pause begins a new slice, although the session may resume the statement at once.
        if messages.len() >= HELD_BYTES {
            let_others_run().await;
        }
        self.messages.set(Some(messages.to_vec()));
        let mut is_first = true;
        poll_fn(|_| if mem::take(&mut is_first) { Poll::Pending } else { Poll::Ready(()) }).await;
        Ok(self.wanted_rows.get() > 0)
    }
}

/// The reason why a statement returns to its session.
pub(super) enum Pause {
    Rows(Vec<u8>),
    Ended(Box<Ended>),
}

impl Paused {
    /// Returns a statement that has not begun.
    pub(super) fn new(
        mut block: Block,
        mut values: SessionValues,
        step: Step,
        answer: &Rc<RefCell<Answer>>,
        is_held: bool,
    ) -> Self {
        let (link, now_us) = (Rc::<Link>::default(), block.now_us);
        let has_own_catalog =
            block.transaction.has_own_catalog() || step.settings.read_time_us.is_some();
        let (mut output, shared) = (link.clone(), link.clone());
        let statement = Box::pin(async move {
            let interruption = || shared.interruption.get().cloned();
            let stop = poll_fn(|_| interruption().map_or(Poll::Pending, Poll::Ready));
            let outcome = block.run(step, &mut values, &mut output, false, stop).await;
            let outcome = match (outcome, interruption()) {
                (Err(error), _) if !error.is_repeatable() => Err(error),
                (_, Some(error)) => Err(error.retried(Retry::Interrupted)),
                (outcome, None) => outcome,
            };
            Ended { block, values, outcome }
        });
        let answer = Rc::downgrade(answer);
        Self { statement, link, answer, is_held, now_us, has_own_catalog }
    }

    /// Returns true once a `stop` has reached it. It then ends with an error that is not
    /// repeatable.
    pub(super) fn is_interrupted(&self) -> bool {
        self.link.interruption.get().is_some()
    }

    /// Lets it run until it has so many further rows, or a full buffer. The future may be dropped.
    pub(super) async fn resume(&mut self, wanted_rows: u64, stop: &mut Stop<'_>) -> Pause {
        let link = &self.link;
        link.wanted_rows.set(wanted_rows);
        poll_fn(|cx| {
            if link.interruption.get().is_none()
                && let Poll::Ready(error) = stop.as_mut().poll(cx)
            {
                link.interruption.get_or_init(|| error);
            }
            match self.statement.as_mut().poll(cx) {
                Poll::Ready(ended) => Poll::Ready(Pause::Ended(Box::new(ended))),
                Poll::Pending => {
                    link.messages.take().map_or(Poll::Pending, |own| Pause::Rows(own).into())
                }
            }
        })
        .await
    }
}
