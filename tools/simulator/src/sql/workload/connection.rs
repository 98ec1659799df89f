//! A client's connection: a production [`Session`], called as the listener calls it.

use std::{
    collections::BTreeMap,
    fmt::{Debug, Display},
    mem,
    pin::pin,
    rc::Rc,
    sync::Arc,
};

use bytes::{Buf, Bytes};
use futures_util::future::{Either, select};
use palisade_sql::{Code, Error, Field, Header, Output, Portal, Session, Statement, Status};

use super::{state::Workload, thread::Thread};
use crate::sql::host::Machine;

const EXPECTED_ERRORS: &str = "SQL fails only with errors that a fault or a conflict explains";

/// The time limit of most statements. It outlasts the lease of a dead holder's advisory lock.
const STATEMENT_TIMEOUT_US: u64 = 30_000_000;

/// One statement in this many is cancelled within [`MAX_CANCEL_US`], unless it has ended.
const CANCELLED: u8 = 40;
const MAX_CANCEL_US: u64 = 20_000;

/// The longest time for which a client delays the data of `COPY`.
const MAX_COPY_DELAY_US: u64 = 200_000;

/// One commit in this many is cut off for longer than its time limit, in the runs that have such
/// cuts. The cut begins within [`MAX_CUT_DELAY_US`], so the commit may take effect.
const CUT_COMMITS: u8 = 64;
const CUT_US: u64 = 10_500_000;
const MAX_CUT_DELAY_US: u64 = 2_000;

/// The time for which a client pauses before it fetches further rows of a portal.
const FETCH_PAUSE_US: u64 = 2_000;

/// The pause after a login that has failed.
const LOGIN_PAUSE_US: u64 = 50_000;

pub(super) const SERIALIZABLE: &str = "serializable";
pub(super) const READ_COMMITTED: &str = "read committed";

pub(super) type Result<T> = std::result::Result<T, Error>;

/// The values of `$1`, `$2` and so on.
pub(super) type Arguments<'a> = &'a [&'a dyn Display];

/// The answer to a statement. No column of the workload has NULL.
#[derive(Debug)]
pub(super) struct Answer {
    pub(super) tag: String,
    pub(super) rows: Vec<Vec<String>>,
}

impl Answer {
    /// Returns one column of all rows.
    pub(super) fn numbers(&self, column: usize) -> Vec<u64> {
        self.rows.iter().map(|row| row[column].parse().expect("it is a number")).collect()
    }
}

pub(super) struct Connection {
    pub(super) id: u32,
    /// The epoch of the history in which it has logged in.
    pub(super) epoch: usize,
    pub(super) machine: Arc<Machine>,
    pub(super) workload: Rc<Workload>,
    pub(super) random: fastrand::Rng,
    session: Session,
    /// Its statements by their texts. `None` if it sends literals, as the simple protocol does.
    prepared: Option<BTreeMap<String, Rc<Statement>>>,
    /// True while it delays the `Sync`, so that its statements form one implicit transaction.
    is_pipelining: bool,
    /// The statements that follow its next one without a pause, with their literals.
    pub(super) announced: Vec<String>,
    /// True once it has asked for an advisory lock, through which a cycle of waits may pass.
    uses_advisory_locks: bool,
}

impl Connection {
    /// Logs in, with a default level of isolation. Returns `None` after a pause if that fails.
    pub(super) async fn open(
        thread: &Thread,
        epoch: usize,
        level: &str,
        mut random: fastrand::Rng,
    ) -> Option<Self> {
        let (machine, workload) = (thread.machine.clone(), thread.workload.clone());
        let id = u32::try_from(workload.unique_number()).expect("a run is short");
        match thread.open_session(id, level).await {
            Ok(session) => {
                workload.trace(format!("session {id} logs in at {level}"));
                let prepared = random.bool().then(BTreeMap::new);
                let is_pipelining = false;
                Some(Self {
                    id,
                    epoch,
                    machine,
                    workload,
                    random,
                    session,
                    prepared,
                    is_pipelining,
                    announced: Vec::new(),
                    uses_advisory_locks: false,
                })
            }
            Err(error) => {
                check_error(&workload, "a login", &error, false);
                machine.sleep_us(LOGIN_PAUSE_US).await;
                None
            }
        }
    }

    pub(super) async fn close(mut self) {
        self.session.close().await;
    }

    /// Pauses for a random time, with the given average.
    pub(super) async fn think(&mut self, average_us: u64) {
        self.machine.sleep_us(self.random.u64(0..=2 * average_us)).await;
    }

    pub(super) async fn run(&mut self, text: &str, arguments: Arguments<'_>) -> Result<Answer> {
        self.request(text, arguments, None).await
    }

    /// Runs `COPY FROM STDIN`, whose data follows some time after the request for it.
    pub(super) async fn copy(&mut self, text: &str, data: String) -> Result<Answer> {
        self.request(text, &[], Some(data)).await
    }

    /// Begins an implicit transaction, which [`Connection::end_block`] ends.
    pub(super) fn begin_pipeline(&mut self) {
        self.workload.trace(format!("session {} begins a pipeline", self.id));
        self.is_pipelining = true;
    }

    /// Commits the block if its statements have succeeded, and otherwise rolls it back.
    pub(super) async fn end_block<T>(&mut self, result: Result<T>) -> Result<T> {
        if result.is_ok() {
            self.maybe_cut_commit();
        }
        if mem::take(&mut self.is_pipelining) {
            // An error has rolled it back.
            let value = result?;
            let synced = self.sync().await;
            return self.finish("Sync", synced).await.map(|()| value);
        }
        if result.is_ok() {
            assert_eq!(self.run("COMMIT", &[]).await?.tag, "COMMIT");
        } else {
            self.run("ROLLBACK", &[]).await.expect("a rollback needs no other node");
        }
        result
    }

    fn maybe_cut_commit(&mut self) {
        let (cuts_left, now_us) = (&self.workload.cut_commits_left, self.machine.now_us());
        if cuts_left.get() > 0
            && now_us < self.workload.end_us
            && self.random.u8(..CUT_COMMITS) == 0
        {
            cuts_left.update(|cuts| cuts - 1);
            let from_us = now_us + self.random.u64(..MAX_CUT_DELAY_US);
            self.machine.cut_off(from_us..from_us + CUT_US);
        }
    }

    /// Runs one statement, and the `Sync` after it unless that is delayed.
    async fn request(
        &mut self,
        text: &str,
        arguments: Arguments<'_>,
        copy_data: Option<String>,
    ) -> Result<Answer> {
        let (id, inlined) = (self.id, inline(text, arguments));
        self.uses_advisory_locks |= text.contains("advisory");
        let data = copy_data.as_ref().map(|data| format!(" with {data:?}")).unwrap_or_default();
        self.workload.trace(format!("session {id}: {inlined}{data}"));
        let result = Box::pin(self.execute(text, arguments, copy_data)).await;
        self.workload.count(|counts| counts.statements += u64::from(result.is_ok()));
        self.finish(&inlined, result).await
    }

    /// Does what the listener does before the client gets the result of a request.
    async fn finish<T: Debug>(&mut self, request: &str, result: Result<T>) -> Result<T> {
        let id = self.id;
        match &result {
            Ok(answer) => self.workload.trace(format!("session {id} gets {answer:?}")),
            Err(error) => {
                self.session.fail();
                let request = format!("session {id}: {request}");
                check_error(&self.workload, &request, error, self.uses_advisory_locks);
            }
        }
        self.session.release_locks().await;
        self.workload.count(|counts| counts.replays += self.session.take_replays());
        result
    }

    async fn execute(
        &mut self,
        text: &str,
        arguments: Arguments<'_>,
        copy_data: Option<String>,
    ) -> Result<Answer> {
        let announced = mem::take(&mut self.announced);
        let portal = self.bind(text, arguments).await?;
        // The `Sync` after a lone statement would close its portal.
        let may_suspend = self.is_pipelining || self.session.status() == Status::InBlock;
        let suspends = may_suspend && self.random.u8(0..8) == 0;
        let mut client = Receiver {
            machine: self.machine.clone(),
            copy_data,
            copy_delay_us: self.random.u64(0..MAX_COPY_DELAY_US),
            rows_per_fetch: if suspends { self.random.u64(1..=3) } else { u64::MAX },
            rows: Vec::new(),
            announced,
        };
        let (stop, is_last) = (self.interruption(), !self.is_pipelining);
        let completion = self.session.execute(&portal, &mut client, is_last, stop).await?;
        if is_last {
            self.sync().await?;
        }
        Ok(Answer { tag: completion.tag.expect("all rows were wanted"), rows: client.rows })
    }

    async fn sync(&mut self) -> Result<()> {
        let stop = self.interruption();
        self.session.sync(stop).await
    }

    async fn bind(&mut self, text: &str, arguments: Arguments<'_>) -> Result<Portal> {
        let stop = self.interruption();
        let Some(prepared) = &mut self.prepared else {
            return Ok(self.session.parse(&inline(text, arguments))?.remove(0).into());
        };
        if !prepared.contains_key(text) {
            let mut statement = parse(text)?;
            match select(pin!(self.session.prepare(&mut statement, &[])), pin!(stop)).await {
                Either::Left((result, _)) => result?,
                Either::Right((error, _)) => return Err(error),
            }
            prepared.insert(text.to_owned(), Rc::new(statement));
        }
        let as_text = |argument: &&dyn Display| (Some(Bytes::from(argument.to_string())), false);
        let parameters = arguments.iter().map(as_text).collect();
        Ok(Portal::new(prepared[text].clone(), parameters))
    }

    /// Returns the timeout of a statement, or a cancellation by its client.
    fn interruption(&mut self) -> impl Future<Output = Error> + use<> {
        let is_cancelled = self.random.u8(..CANCELLED) == 0;
        let after_us =
            if is_cancelled { self.random.u64(0..MAX_CANCEL_US) } else { STATEMENT_TIMEOUT_US };
        let machine = self.machine.clone();
        async move {
            machine.sleep_us(after_us).await;
            Error::new(Code::Canceled, format!("the statement is cancelled after {after_us} us"))
        }
    }
}

fn parse(text: &str) -> Result<Statement> {
    Ok(Statement::parse(text)?.pop().expect("a text has a statement"))
}

/// Replaces the parameters of a text by literals. No argument has a quote or a dollar sign.
fn inline(text: &str, arguments: Arguments<'_>) -> String {
    let mut inlined = text.to_owned();
    for (argument, number) in arguments.iter().zip(1..) {
        inlined = inlined.replace(&format!("${number}"), &format!("'{argument}'"));
    }
    inlined
}

/// Records an error, and reports it if no correct run has it.
fn check_error(workload: &Workload, request: &str, error: &Error, uses_advisory_locks: bool) {
    let detail = format!("{request} fails with {}: {error}", error.code.as_str());
    let constraint = error.fields.iter().find(|(field, _)| *field == Field::Constraint);
    let is_expected = match error.code {
        // Clients race for these values. All other unique columns get values that never repeat.
        Code::UniqueViolation => constraint
            .is_some_and(|(_, name)| name.starts_with("lists_pkey") || name == "children_tag"),
        // Another session has dropped the index during its online build.
        Code::UndefinedObject => {
            request.contains("INDEX IF NOT EXISTS") || request.contains("CONCURRENTLY")
        }
        Code::UndefinedTable => request.contains("VIEW draft_view"),
        Code::CheckViolation => request.contains("UPDATE stock"),
        Code::CompletionUnknown => {
            workload.count(|counts| counts.unknown_outcomes += 1);
            true
        }
        Code::DeadlockDetected => {
            workload.count(|counts| counts.deadlocks += 1);
            // Programs of release 4 know it only for advisory locks, whose holders may await rows.
            workload.honours_isolation || uses_advisory_locks
        }
        Code::DiskFull => workload.has_full_disks,
        Code::AdminShutdown | Code::CannotConnect => workload.history.borrow().has_had_restore(),
        Code::ForeignKeyViolation
        | Code::SerializationFailure
        | Code::InsufficientResources
        | Code::LockNotAvailable
        | Code::Canceled => true,
        _ => false,
    };
    if !is_expected {
        workload.report(EXPECTED_ERRORS, detail.clone());
    }
    workload.trace(detail);
}

/// The client's end of one statement.
struct Receiver {
    machine: Arc<Machine>,
    copy_data: Option<String>,
    copy_delay_us: u64,
    rows_per_fetch: u64,
    rows: Vec<Vec<String>>,
    announced: Vec<String>,
}

impl Output for Receiver {
    fn wanted_rows(&self) -> u64 {
        // An audit would take too long in small fetches.
        if self.rows.len() < 8 { self.rows_per_fetch } else { u64::MAX }
    }

    async fn send(
        &mut self,
        _: Option<Header<'_>>,
        mut messages: &[u8],
        rows: u64,
    ) -> Result<bool> {
        let is_suspended = rows == self.wanted_rows();
        for _ in 0..rows {
            assert_eq!(messages.get_u8(), b'D', "each message is a `DataRow`");
            let _length = messages.get_u32();
            let fields = (0..messages.get_u16()).map(|_| take_field(&mut messages));
            self.rows.push(fields.collect());
        }
        if is_suspended {
            self.machine.sleep_us(FETCH_PAUSE_US).await;
        }
        Ok(true)
    }

    fn may_have_next_statement(&self) -> bool {
        !self.announced.is_empty()
    }

    fn next_statements(&self) -> impl Iterator<Item = Portal> {
        self.announced.iter().map(|text| parse(text).expect("it is valid").into())
    }

    async fn receive(&mut self, data: &mut Vec<u8>) -> Result<bool> {
        self.machine.sleep_us(self.copy_delay_us).await;
        Ok(self.copy_data.take().map(|all| data.extend(all.bytes())).is_some())
    }
}

fn take_field(message: &mut &[u8]) -> String {
    let length = usize::try_from(message.get_i32()).expect("no column has NULL");
    let text = message.split_off(..length).expect("the message is whole");
    String::from_utf8(text.to_vec()).expect("the text is UTF-8")
}
