//! A connection to one shard, reopened when it breaks.
//!
//! Invariants:
//! - [`ConnectionEvent::Opened`] alternates with [`ConnectionEvent::Closed`] or
//!   [`Connection::close`], and answers come only between them.
//! - A connection accepts requests only while it is open. When it breaks, the requests that it has
//!   accepted are dropped, also those that still wait in the kernel.
//!
//! Left out: the routing of requests, and what to do when a connection breaks.

use std::{
    cell::{Cell, RefCell},
    convert::Infallible,
    mem,
    vec::Drain,
};

use bytes::BytesMut;
use palisade_access::{PolicyError, PolicyReply};
use palisade_base::Signal;
use palisade_clock::Timestamp;
use palisade_map::Endpoint;
use palisade_wire::{
    ChangeFeedRefusal, ClusterVersion, Encode, FrameDecoder, FrameKind, Messages, NodeVersions,
    OpenFrame, Operation, Outcome, PeerAddress, Request, Response,
};
use tokio::{
    io::{AsyncRead, AsyncWrite, AsyncWriteExt, split},
    time::{Instant, sleep},
};

use super::{
    backoff::{Backoff, GatewayTurns},
    connect_error::ConnectError,
    dialer::Dialer,
    handshake::{Opened, next_frame, read},
};
use crate::ClientError;

/// An event of a connection.
#[derive(Debug)]
pub(crate) enum ConnectionEvent<'a> {
    Opened {
        /// How long the answer to the handshake took, in microseconds.
        round_trip_us: u64,
        is_tunnel: bool,
    },
    /// All answers of one read. Not empty.
    Answers(Drain<'a, Response>),
    /// A part of an answer came, or a part of the requests was written.
    Progressed,
    Closed,
    /// A try to connect has failed, with its cause in short and in full if one is known.
    NotOpened {
        cause: Option<&'static str>,
        error: Option<ClientError>,
    },
}

/// The sending side of a connection. Requests collect in a buffer until it is flushed.
#[derive(Debug, Default)]
pub(crate) struct Connection {
    buffer: RefCell<BytesMut>,
    frame: RefCell<OpenFrame>,
    filled: Signal,
    is_open: Cell<bool>,
    /// The version of the node's program, once it has answered. A program closes a connection at a
    /// request that it does not know.
    node_version: Cell<Option<ClusterVersion>>,
    closed: Signal,
}

impl Connection {
    /// Returns true if the node runs a program of version 19.
    fn is_node_old(&self) -> bool {
        self.node_version.get() == Some(ClusterVersion::OLDEST)
    }

    /// Returns the outcome of a request that an old node might not decode: one about users,
    /// versions or change feeds, or one that exceeds its limits.
    pub(crate) fn refuse(&self, request: &Request) -> Option<Outcome> {
        match &request.operation {
            _ if !self.is_node_old() => None,
            Operation::Policy(_) | Operation::Identity => {
                Some(PolicyReply::Failed(PolicyError::NotFinalized).to_outcome())
            }
            Operation::Versions => Some(Outcome::Versions(NodeVersions::OLDEST)),
            Operation::ChangeFeed { .. } => Some(ChangeFeedRefusal::NotFinalized.into()),
            other => other.check_for(ClusterVersion::OLDEST).err().map(Outcome::Rejected),
        }
    }

    /// Adds a request to the buffer. Returns false if the connection is not open, or if the node
    /// does not know the request.
    pub(crate) fn push(&self, request: &Request) -> bool {
        let version = self.node_version.get().unwrap_or(ClusterVersion::NEWEST);
        let mut restricted;
        let request = match (&request.operation, self.is_node_old()) {
            (operation, _)
                if version < ClusterVersion::STATED_ROOM && operation.has_hints()
                    || version < ClusterVersion::BOUND_REQUESTS && request.is_bound() =>
            {
                restricted = Request { bound_ts: Timestamp::MAX, ..request.clone() };
                restricted.operation.restrict_to(version);
                &restricted
            }
            (Operation::Protect(_), true) => return false,
            (Operation::MapPart(_), true) => {
                &Request { operation: Operation::RangeMap, ..*request }
            }
            _ => request,
        };
        if self.is_open.get() {
            let (mut buffer, mut frame) = (self.buffer.borrow_mut(), self.frame.borrow_mut());
            frame.push(&mut buffer, FrameKind::Request, |out| request.encode(out));
            if version < ClusterVersion::SHARED_FRAMES {
                frame.close(&mut buffer);
            }
        }
        self.is_open.get()
    }

    /// Starts writing the buffered requests.
    pub(crate) fn flush(&self) {
        if !self.buffer.borrow().is_empty() {
            self.filled.raise();
        }
    }

    /// Closes the connection without a [`ConnectionEvent::Closed`], and opens another soon.
    pub(crate) fn close(&self) {
        self.is_open.set(false);
        self.closed.raise();
    }

    /// Keeps a connection to the shard `at` open, and reports its events. Each try dials the
    /// present `address`. Returns once there is none: the node was removed.
    pub(crate) async fn keep_open(
        &self,
        at: PeerAddress,
        address: impl Fn() -> Option<Endpoint>,
        dialer: &Dialer,
        gateways: &GatewayTurns,
        report: impl Fn(ConnectionEvent<'_>),
    ) {
        let (mut logged, mut has_failed, backoff) = (None, false, Backoff::default());
        // No turn is needed at first, after a tunnel, or after a refusal, which has its own pause.
        let mut needs_turn = false;
        while let Some(endpoint) = address() {
            let asks_gateways = !needs_turn || gateways.take(Instant::now());
            let opened = if asks_gateways {
                dialer.open(at, &endpoint).await.inspect_err(|_| gateways.failed())
            } else {
                dialer.open_direct(at, &endpoint).await
            };
            let is_refused = opened.as_ref().is_err_and(|failure| dialer.was_costly(failure));
            needs_turn = !is_refused;
            match opened {
                Ok(opened) => {
                    (logged, has_failed) = (None, false);
                    let mut next = Some(opened);
                    while let Some(opened) = next {
                        gateways.opened(opened.is_tunnel);
                        needs_turn = !opened.is_tunnel;
                        let direct = dialer.wait_for_direct(at, &address);
                        next = self.serve(at, opened, direct, &report).await;
                    }
                }
                // The cause that a gateway has found stays.
                Err(failure) if has_failed && !asks_gateways && failure.cause.is_of_address() => {}
                Err(failure) => {
                    has_failed = true;
                    let (cause, error) = (failure.cause.reason(), failure.for_caller());
                    report(ConnectionEvent::NotOpened { cause, error: error.clone() });
                    if let Some(error) = error
                        && logged.as_ref() != Some(&error)
                    {
                        tracing::warn!("cannot connect to {at} at {endpoint}: {error}");
                        logged = Some(error);
                    }
                }
            }
            sleep(backoff.pause_after(is_refused)).await;
        }
    }

    /// Exchanges requests and answers until the connection ends. A tunnel also ends once `direct`
    /// has opened, which is returned.
    async fn serve(
        &self,
        at: PeerAddress,
        opened: Opened,
        direct: impl Future<Output = Opened>,
        report: impl Fn(ConnectionEvent<'_>),
    ) -> Option<Opened> {
        self.node_version.set(Some(opened.node_version()));
        let Opened { mut stream, mut decoder, round_trip_us, is_tunnel, .. } = opened;
        let (mut reader, writer) = split(&mut stream);
        self.buffer.borrow_mut().clear();
        self.frame.take();
        self.is_open.set(true);
        report(ConnectionEvent::Opened { round_trip_us, is_tunnel });
        let next = tokio::select! {
            // No answer is reported after the connection was closed.
            biased;
            () = self.wait_until_closed() => None,
            Err(error) = read_answers(&mut reader, &mut decoder, &report) => {
                // After a refusal, the next login shows whether the credential was renewed.
                if let ConnectError::Invalid(error) = error {
                    tracing::warn!("the connection to {at} is closed: {error}");
                }
                None
            }
            () = self.write_out(writer, &report) => None,
            direct = direct, if is_tunnel => Some(direct),
        };
        // The router repeats or ends the requests without an answer, so none should arrive later.
        stream.reset_on_close();
        if self.is_open.replace(false) {
            report(ConnectionEvent::Closed);
        }
        next
    }

    async fn wait_until_closed(&self) {
        while self.is_open.get() {
            self.closed.wait().await;
        }
    }

    async fn write_out(
        &self,
        mut stream: impl AsyncWrite + Unpin,
        report: impl Fn(ConnectionEvent<'_>),
    ) {
        let mut sending = BytesMut::new();
        loop {
            self.filled.wait().await;
            self.frame.borrow_mut().close(&mut self.buffer.borrow_mut());
            mem::swap(&mut sending, &mut self.buffer.borrow_mut());
            while !sending.is_empty() {
                if stream.write_buf(&mut sending).await.is_err() {
                    return;
                }
                if !sending.is_empty() {
                    report(ConnectionEvent::Progressed);
                }
            }
            // TLS keeps the records for which the socket has no room.
            if stream.flush().await.is_err() {
                return;
            }
        }
    }
}

/// Reports the answers of a stream, until it ends or is invalid.
async fn read_answers(
    stream: &mut (impl AsyncRead + Unpin),
    decoder: &mut FrameDecoder,
    report: impl Fn(ConnectionEvent<'_>),
) -> Result<Infallible, ConnectError> {
    let mut answers = Vec::new();
    loop {
        // Answers that precede a refusal count.
        let decoded = decode_answers(decoder, &mut answers);
        if !answers.is_empty() {
            report(ConnectionEvent::Answers(answers.drain(..)));
        } else if !decoder.buffer().is_empty() {
            report(ConnectionEvent::Progressed);
        }
        decoded?;
        read(stream, decoder).await?;
    }
}

fn decode_answers(
    decoder: &mut FrameDecoder,
    answers: &mut Vec<Response>,
) -> Result<(), ConnectError> {
    while let Some(frame) = next_frame(decoder)? {
        let mut messages = Messages::of(frame);
        while !messages.have_ended() {
            answers.push(messages.take()?);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind;

    use futures_lite::future::{block_on, pending, poll_once};
    use palisade_clock::Timestamp;
    use palisade_wire::{
        Frame, LoginRefusal, MapQuery, NodeId, Protection, Refusal, ShardId, write_frame,
    };
    use tokio::{
        io::{AsyncReadExt, BufWriter},
        net::TcpListener,
    };

    use super::*;

    fn version(is_old: bool) -> Cell<Option<ClusterVersion>> {
        Some(if is_old { ClusterVersion::OLDEST } else { ClusterVersion::NEWEST }).into()
    }

    fn frames_in(bytes: &[u8]) -> Vec<Frame> {
        let mut decoder = FrameDecoder::default();
        decoder.buffer().extend_from_slice(bytes);
        std::iter::from_fn(|| decoder.next_frame().unwrap()).collect()
    }

    /// Returns the frames that a node receives for some requests.
    fn sent(node_version: Cell<Option<ClusterVersion>>, operations: &[Operation]) -> Vec<Frame> {
        let connection = Connection { is_open: true.into(), node_version, ..Default::default() };
        assert!(operations.iter().all(|it| connection.push(&Request::new(1, it.clone()))));
        connection.flush();
        let mut stream = Vec::new();
        block_on(poll_once(connection.write_out(&mut stream, |_| {})));
        frames_in(&stream)
    }

    #[test]
    fn old_node_receives_no_request_about_users() {
        for is_old in [false, true] {
            let connection = Connection { node_version: version(is_old), ..Default::default() };
            for operation in [Operation::Identity, Operation::Policy("request".into())] {
                assert_eq!(connection.refuse(&Request::new(1, operation)).is_some(), is_old);
            }
        }
    }

    #[test]
    fn answer_before_a_refusal_is_reported() {
        let (answer, mut sent) =
            (Response { request_id: 1, outcome: Outcome::Kept }, BytesMut::new());
        let refusal = Refusal::Login(LoginRefusal::UnknownToken);
        write_frame(&mut sent, FrameKind::Response, |out| answer.encode(out));
        write_frame(&mut sent, FrameKind::Refusal, |out| refusal.encode(out));
        let (answers, decoder) = (RefCell::new(Vec::new()), &mut FrameDecoder::default());
        let end = block_on(read_answers(&mut &sent[..], decoder, |event| {
            let ConnectionEvent::Answers(read) = event else { panic!("{event:?}") };
            answers.borrow_mut().extend(read);
        }));
        assert!(matches!(end, Err(ConnectError::Refused(it)) if it == refusal));
        assert_eq!(answers.take(), [answer]);
    }

    #[test]
    fn requests_leave_a_stream_that_buffers_them() {
        let connection = Connection { is_open: true.into(), ..Default::default() };
        assert!(connection.push(&Request::new(1, Operation::Status)));
        connection.flush();
        let mut stream = BufWriter::new(Vec::new());
        block_on(poll_once(connection.write_out(&mut stream, |_| {})));
        assert_eq!(frames_in(&stream.into_inner()).len(), 1);
    }

    #[tokio::test]
    async fn only_a_connection_that_is_given_up_is_reset() {
        let at = PeerAddress { node: NodeId(0), shard: ShardId(0) };
        for expected in [Err(ErrorKind::ConnectionReset), Ok(0)] {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let opened = Opened::without_handshake(listener.local_addr().unwrap(), at).await;
            let (mut node, _) = listener.accept().await.unwrap();
            let connection = Connection::default();
            let give_up = |_: ConnectionEvent<'_>| {
                if expected.is_err() {
                    connection.close();
                }
            };
            // A client that ends drops this future.
            poll_once(connection.serve(at, opened, pending(), give_up)).await;
            assert_eq!(node.read(&mut [0]).await.map_err(|error| error.kind()), expected);
        }
    }

    #[test]
    fn only_a_node_that_knows_shared_frames_receives_them() {
        let old = ClusterVersion::RECORDED_VERSIONS;
        for (version, frames) in [(old, 3), (ClusterVersion::SHARED_FRAMES, 1)] {
            assert_eq!(sent(Some(version).into(), &[const { Operation::Status }; 3]).len(), frames);
        }
    }

    #[test]
    fn old_node_is_asked_for_its_whole_map() {
        let sent = |is_old, operation| sent(version(is_old), &[operation]);
        let part = || Operation::MapPart(MapQuery::Since(1));
        assert_eq!(sent(true, part()), sent(true, Operation::RangeMap));
        assert_ne!(sent(false, part()), sent(false, Operation::RangeMap));
    }

    #[test]
    fn old_node_receives_only_the_renewals_that_it_knows() {
        let at_ts = Timestamp::ZERO;
        for is_old in [false, true] {
            let connection = Connection {
                is_open: true.into(),
                node_version: version(is_old),
                ..Default::default()
            };
            let push = |operation| connection.push(&Request::new(1, operation));
            assert_eq!(push(Operation::Protect(Protection::Backup { at_ts })), !is_old);
            assert_eq!(connection.buffer.borrow().is_empty(), is_old);
            assert!(push(Operation::KeepVersions { at_ts }));
        }
    }
}
