//! The loop of one connection.

use std::{collections::VecDeque, pin::pin, rc::Rc, time::Duration};

use bytes::Bytes;
use palisade_sql::{
    Code, Completion, Encoding, Error, Portal, Release, Session, Settings, Statement, Status,
};
use tokio::time::{Instant, timeout};

use crate::{
    connections::Registration,
    ending::{Ending, Urgency},
    extended::{Objects, Rest},
    interruption::Interruption,
    login::{Login, log_in},
    replies::Signal,
    requests::{MAX_MESSAGE_BYTES, Request, to_utf8, violation},
    results::Results,
    socket::SharedSocket,
    stream::Stream,
    supervisor::Supervisor,
    upcoming::{Messages, Upcoming},
    worker::Worker,
};

/// The time for the last message of a connection.
const FAREWELL_TIMEOUT: Duration = Duration::from_secs(1);

/// The characters of a slow statement in the log, at most.
const LOGGED_BYTES: usize = 1000;

/// The message that runs a statement.
#[derive(Clone, Copy)]
enum Origin<'a> {
    /// A simple query, with its later statements.
    Query(&'a [Portal]),
    /// `Execute`, with the name of the portal.
    Execute(&'a str),
}

impl<'a> Origin<'a> {
    fn portal_name(self) -> Option<&'a str> {
        if let Self::Execute(name) = self { Some(name) } else { None }
    }
}

pub(crate) struct Connection<'a> {
    pub(crate) stream: &'a mut Stream,
    worker: &'a Worker,
    registration: &'a Registration,
    pub(crate) interruption: Interruption,
    pub(crate) session: &'a mut Session,
    pub(crate) objects: Objects,
    /// The settings that the client knows.
    reported: Option<Rc<Settings>>,
}

pub(crate) async fn run(socket: &SharedSocket, worker: &Worker) {
    let ending = Rc::new(Ending::default());
    let mut stream = Stream::new(Box::new(socket.clone()), ending.clone());
    let Login { mut session, account, registration, mut is_stopping } =
        match log_in(&mut stream, socket, worker).await {
            Ok(Some(login)) => login,
            Ok(None) => return,
            Err(error) => return report_end(&mut stream, worker, &error).await,
        };
    let activity = session.activity().clone();
    let mut connection = Connection {
        stream: &mut stream,
        worker,
        registration: &registration,
        interruption: Interruption::new(activity.clone(), ending.clone()),
        session: &mut session,
        objects: Objects::default(),
        reported: None,
    };
    let supervisor = Supervisor {
        ending: &ending,
        socket,
        account: &account,
        activity: &activity,
        is_stopping: &mut is_stopping,
    };
    let ended = supervisor.run(pin!(connection.serve())).await;
    // The answer to a commit must not wait for the locks.
    if let Err(error) = ended {
        report_end(&mut stream, worker, &error).await;
    }
    session.close().await;
    if *is_stopping.borrow() {
        account.deliver_rollbacks().await;
    }
    account.linger();
}

async fn report_end(stream: &mut Stream, worker: &Worker, error: &Error) {
    if error.code != Code::ConnectionFailure {
        worker.options.metrics.count(error);
        stream.replies.report("FATAL", error);
        _ = timeout(FAREWELL_TIMEOUT, stream.flush()).await;
    }
}

impl Connection<'_> {
    async fn serve(&mut self) -> Result<(), Error> {
        self.stream.max_message_bytes = MAX_MESSAGE_BYTES;
        self.stream.replies.accept_login();
        self.stream.replies.cancel_key(self.registration.process_id, self.registration.secret);
        self.ready().await?;
        // After an error in the extended protocol, all messages up to `Sync` are ignored.
        let mut is_skipping = false;
        let mut ends_cycle = true;
        loop {
            let (tag, body) = self.next_message(ends_cycle).await?;
            let has_arrived = self.stream.check_taken();
            match tag {
                b'X' => return Ok(()),
                b'S' => is_skipping = false,
                b'Q' | b'F' | b'P' | b'B' | b'D' | b'E' | b'C' | b'H' | b'd' | b'c' | b'f'
                    if is_skipping =>
                {
                    continue;
                }
                b'Q' | b'F' | b'P' | b'B' | b'D' | b'E' | b'C' | b'H' | b'd' | b'c' | b'f' => {}
                _ => return Err(violation(format!("invalid frontend message type {tag}"))),
            }
            ends_cycle = matches!(tag, b'S' | b'Q' | b'F');
            let handled = match has_arrived {
                Ok(()) => self.handle(tag, &body).await,
                refused => refused,
            };
            if let Some(failure) = self.stream.failure.take() {
                // The error of a statement also tells what it has committed.
                let tells_more =
                    |error: &Error| [failure.code, Code::CompletionUnknown].contains(&error.code);
                return Err(handled.err().filter(tells_more).unwrap_or(failure));
            }
            if let Err(error) = handled {
                let ending = self.interruption.ending.cause(Urgency::Now);
                if error.code == Code::AdminShutdown
                    || ending.is_some_and(|cause| cause.code == error.code)
                {
                    return Err(error);
                }
                self.session.fail();
                self.worker.options.metrics.count(&error);
                self.stream.replies.report("ERROR", &error);
                is_skipping = !ends_cycle;
            }
            if ends_cycle { self.ready().await? } else { self.stream.flush_if_full().await? }
        }
    }

    /// Returns the tag and the body of the next message, unless the connection is to end before it.
    /// `is_ready` states that the last reply was `ReadyForQuery`.
    async fn next_message(&mut self, is_ready: bool) -> Result<(u8, Bytes), Error> {
        // A statement may have committed already, and its client counts that only after this.
        if !is_ready && self.stream.next_tag() == Some(b'S') {
            return self.stream.take().await;
        }
        let is_idle = is_ready && self.session.status() == Status::Idle;
        let (urgency, limit) =
            (if is_idle { Urgency::WhenIdle } else { Urgency::Now }, self.idle_limit());
        let session_limit = self.session.settings().timeout("idle_session_timeout");
        self.interruption.follow_transaction(self.session, false);
        let message = async {
            if is_idle {
                self.stream.wait_for_transaction(session_limit).await?;
            }
            self.stream.wait(limit).await?;
            self.stream.take().await
        };
        tokio::select! {
            biased;
            cause = self.interruption.ended(urgency) => Err(cause),
            message = message => message,
        }
    }

    /// Returns the encoding of the client, and lets the replies have it.
    pub(crate) fn follow_encoding(&mut self) -> Encoding {
        self.stream.replies.encoding = self.session.settings().encoding;
        self.stream.replies.encoding
    }

    fn statement_timeout(&self) -> Option<Duration> {
        self.session.settings().timeout("statement_timeout")
    }

    /// Returns the time at which a statement begins, and that of its timeout.
    pub(crate) fn begin_statement(&mut self) -> (Instant, Option<Instant>) {
        self.interruption.follow_transaction(self.session, true);
        let now = Instant::now();
        (now, self.statement_timeout().map(|timeout| now + timeout))
    }

    async fn sync(&mut self) -> Result<(), Error> {
        self.session.sync(self.interruption.wait_from_now(self.statement_timeout())).await
    }

    fn idle_limit(&self) -> Option<Duration> {
        let is_in_block = self.session.status() != Status::Idle;
        is_in_block
            .then(|| self.session.settings().timeout("idle_in_transaction_session_timeout"))?
    }

    async fn ready(&mut self) -> Result<(), Error> {
        self.session.release_locks().await;
        self.session.show_idle();
        self.follow_encoding();
        let settings = self.session.settings();
        if !self.reported.as_ref().is_some_and(|it| Rc::ptr_eq(it, settings)) {
            let known = Vec::from_iter(self.reported.iter().flat_map(|it| it.reported()));
            settings
                .reported()
                .filter(|it| !known.contains(it))
                .for_each(|(name, value)| self.stream.replies.setting(name, value));
            self.reported = Some(settings.clone());
        }
        if self.session.status() == Status::Idle {
            self.objects.release(&Release::Portal(None))?;
        }
        if let replays @ 1.. = self.session.take_replays() {
            self.worker.options.metrics.replays.inc_by(replays);
        }
        self.stream.replies.ready(self.session.status());
        self.stream.flush().await
    }

    async fn handle(&mut self, tag: u8, body: &[u8]) -> Result<(), Error> {
        let encoding = self.follow_encoding();
        let signal = match Request::decode(Some(tag), &to_utf8(tag, body, encoding)?)? {
            Request::Query(text) => return self.query(text).await,
            Request::Parse { name, text, type_oids } => {
                self.prepare(name, text, &type_oids).await.map(|()| Signal::ParseComplete)?
            }
            Request::Bind { portal, statement, formats, values, result_formats } => self
                .objects
                .bind(self.session, portal, statement, (formats, values), result_formats)
                .map(|()| Signal::BindComplete)?,
            Request::Describe { is_portal, name } => return self.describe(is_portal, name),
            Request::Execute { portal, max_rows } => return self.execute(portal, max_rows).await,
            Request::Close { is_portal, name } => {
                self.objects.close(is_portal, name);
                if is_portal {
                    self.session.close_cursor(name);
                }
                Signal::CloseComplete
            }
            Request::Flush => return self.stream.flush().await,
            Request::Sync => return self.sync().await,
            // The rest of a `COPY` that has failed.
            _ => return Ok(()),
        };
        self.stream.replies.signal(signal);
        Ok(())
    }

    async fn query(&mut self, text: &str) -> Result<(), Error> {
        [true, false].into_iter().for_each(|is_portal| self.objects.close(is_portal, ""));
        let mut portals =
            VecDeque::from_iter(self.session.parse(text)?.into_iter().map(Portal::from));
        while let Some(portal) = portals.pop_front() {
            let (portal, is_last) = (portal.for_client(self.follow_encoding()), portals.is_empty());
            let origin = Origin::Query(portals.make_contiguous());
            self.dispatch(&portal, origin, u64::MAX, is_last).await?;
        }
        Ok(())
    }

    async fn prepare(&mut self, name: &str, text: &str, type_oids: &[u32]) -> Result<(), Error> {
        if name.is_empty() {
            self.objects.close(false, name);
        }
        let Ok([mut statement]) = <[_; 1]>::try_from(Statement::parse(text)?) else {
            return Err(Error::new(
                Code::Syntax,
                "cannot insert multiple commands into a prepared statement",
            ));
        };
        let stop = self.interruption.wait_from_now(self.statement_timeout());
        tokio::select! {
            biased;
            prepared = self.session.prepare(&mut statement, type_oids) => prepared?,
            error = stop => return Err(error),
        }
        self.objects.add_statement(self.session, name, statement)
    }

    fn describe(&mut self, is_portal: bool, name: &str) -> Result<(), Error> {
        if is_portal && let Some(columns) = self.session.cursor_columns(name) {
            self.stream.replies.columns(Some(columns), &[]);
        } else if is_portal {
            let portal = &self.objects.portal(name)?.portal;
            self.stream.replies.columns(portal.statement.columns(), &portal.binary_columns);
        } else {
            let statement = self.objects.statement(name)?;
            self.stream.replies.parameters(statement.parameter_types());
            self.stream.replies.columns(statement.columns(), &[]);
        }
        Ok(())
    }

    async fn execute(&mut self, name: &str, max_rows: u64) -> Result<(), Error> {
        if self.session.has_cursor(name) {
            return Box::pin(self.execute_cursor(name, max_rows)).await;
        }
        let open = self.objects.portal(name)?;
        self.session.admit(&open.portal.statement)?;
        if open.rest.is_some() {
            return Box::pin(self.execute_in_parts(name, max_rows)).await;
        }
        let portal = open.portal.clone();
        // A `Sync` before the data of an atomic `COPY` does not count.
        let is_atomic_copy =
            portal.statement.receives_data() && self.session.settings().copy_batch_rows().is_none();
        let is_last = self.stream.next_tag() == Some(b'S') && !is_atomic_copy;
        self.dispatch(&portal, Origin::Execute(name), max_rows, is_last).await
    }

    /// Runs a statement, unless it names a portal of the protocol as its cursor.
    async fn dispatch(
        &mut self,
        portal: &Portal,
        origin: Origin<'_>,
        max_rows: u64,
        is_last: bool,
    ) -> Result<(), Error> {
        let name = origin.portal_name();
        let cursor_use = portal.statement.cursor_use();
        let has_limit = max_rows < u64::MAX && portal.statement.columns().is_some();
        // The `Sync` after a lone statement closes its portal, so no further part can follow.
        let is_lone = is_last && self.session.is_between_transactions() && cursor_use.is_none();
        match cursor_use {
            Some((cursor, usage)) if self.objects.has_portal(cursor) => {
                self.session.admit(&portal.statement)?;
                Box::pin(self.use_as_cursor(cursor, usage, name.is_none())).await?;
                if name.is_none() && is_last { self.sync().await } else { Ok(()) }
            }
            _ => match name.filter(|_| has_limit && !is_lone) {
                Some(name) => Box::pin(self.execute_in_parts(name, max_rows)).await,
                None => {
                    self.run(portal, origin, if has_limit { max_rows } else { u64::MAX }, is_last)
                        .await
                }
            },
        }
    }

    /// Runs a statement to its end, or a lone one until it has `max_rows`.
    async fn run(
        &mut self,
        portal: &Portal,
        origin: Origin<'_>,
        max_rows: u64,
        is_last: bool,
    ) -> Result<(), Error> {
        let name = origin.portal_name();
        let (since, deadline) = self.begin_statement();
        let stop = self.interruption.wait(deadline);
        let mut results = Results::new(self.stream, name.is_none(), max_rows);
        results.upcoming = match origin {
            Origin::Query(rest) => Upcoming::Query(rest.iter()),
            Origin::Execute(_) => Upcoming::Messages(Messages {
                objects: &self.objects,
                encoding: portal.encoding,
                passes_sync: self.session.status() == Status::InBlock,
                seen_bytes: 0,
            }),
        };
        let mut ended = self.session.execute(portal, &mut results, is_last, stop).await;
        let is_copy = results.is_copy;
        if let Ok(Completion { release: Some(release), .. }) = &ended {
            ended = self.objects.release(release).and(ended);
        }
        if name.is_none() && is_last && ended.is_ok() && self.stream.failure.is_none() {
            ended = self.sync().await.and(ended);
        }
        self.observe(
            &portal.statement,
            ended.as_ref().map(|it| it.tag.as_deref().unwrap_or("SELECT")),
            since,
        );
        let completion = ended?;
        let Some(tag) = completion.tag else {
            self.stream.replies.signal(Signal::PortalSuspended);
            return Ok(());
        };
        for (notice, is_warning) in
            completion.notices.iter().filter(|it| self.session.settings().shows(it.1))
        {
            self.stream.replies.report(if *is_warning { "WARNING" } else { "NOTICE" }, notice);
        }
        if is_copy {
            self.stream.replies.signal(Signal::CopyDone);
        }
        self.stream.replies.complete(&tag);
        if let Some(name) = name {
            self.objects.keep(name, Rest::Tag(tag));
        }
        Ok(())
    }

    pub(crate) fn observe(&self, statement: &Statement, tag: Result<&str, &Error>, since: Instant) {
        let (options, duration) = (&self.worker.options, since.elapsed());
        tag.iter().for_each(|tag| options.metrics.record(tag, duration));
        // The tag of a statement with rows ends with their number.
        let rows = tag.ok().and_then(|tag| tag.rsplit_once(' ')?.1.parse().ok());
        self.session.count_call(statement, duration, rows.unwrap_or(0));
        if options.slow_statement.is_some_and(|limit| duration > limit) {
            let text = &statement.text()[..statement.text().floor_char_boundary(LOGGED_BYTES)];
            tracing::warn!(
                "slow SQL statement: {duration:.1?}, {}: {text:?}",
                tag.unwrap_or_else(|error| error.code.as_str())
            );
        }
    }
}
