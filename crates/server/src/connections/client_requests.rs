//! Reads the requests of a client, and passes on those that its rights and its quota admit.
//!
//! A connection without room is not read, so TCP slows its client. That must not last, because a
//! probe or the commit that frees the room may be next in the stream. So after a pause, requests
//! without room are rejected as overloaded for as long, and the client sends fewer at once.

use std::{mem, time::Duration};

use futures_lite::{FutureExt, future::yield_now};
use palisade_clock::read_wall_us;
use palisade_shard::{ConnectionId, Input};
use palisade_wire::{
    FrameDecoder, FrameKind, Messages, Operation, Outcome, PeerAddress, Rejection, Request,
    Response, decode_exact,
};

use crate::{
    access::client::Client,
    executor::Executor,
    net::refusals::ConnectionError,
    quota::{Charge, MIN_REQUEST_BYTES, Usage, claim_of},
    reactor::{Reader, sleep},
};

/// Limit on a pause, in microseconds. A client takes 200 ms without an answer for silence.
const PAUSE_US: u64 = 50_000;

/// The receiving side of a client's connection.
pub(super) struct RequestReader<'a> {
    executor: &'a Executor,
    connection: ConnectionId,
    client: &'a Client,
    /// The end of the latest pause, on the monotonic clock.
    pause_ends_us: u64,
}

impl<'a> RequestReader<'a> {
    pub(super) fn new(
        executor: &'a Executor,
        connection: ConnectionId,
        client: &'a Client,
    ) -> Self {
        Self { executor, connection, client, pause_ends_us: 0 }
    }

    /// Reads until the connection fails. Returns the target if the first frame requests a tunnel.
    pub(super) async fn run(
        mut self,
        reader: &mut Reader,
        decoder: &mut FrameDecoder,
    ) -> Result<PeerAddress, ConnectionError> {
        let mut is_first = true;
        loop {
            let (partial, quota) = (&self.executor.partial_of_clients, &self.client.quota);
            let (frame, mut charge) = partial.read_frame_within(quota, reader, decoder).await?;
            if mem::take(&mut is_first) && frame.kind == FrameKind::Tunnel {
                return Ok(decode_exact(frame.payload)?);
            }
            if frame.kind != FrameKind::Request {
                return Err(ConnectionError::UNEXPECTED);
            }
            let mut messages = Messages::of(frame);
            while !messages.have_ended() {
                self.pass_on(&mut messages, charge.take()).await?;
            }
        }
    }

    /// Passes the next request of a frame to the shard, or answers it. Waits until there is room
    /// for another. `frame_charge` counts a long frame, which has one request.
    async fn pass_on(
        &mut self,
        messages: &mut Messages,
        frame_charge: Option<Charge>,
    ) -> Result<(), ConnectionError> {
        let (Client { quota, outbound, .. }, before_bytes) = (self.client, messages.remaining());
        let mut request = messages.take::<Request>()?;
        let usage = Usage::of(&request.operation);
        if !quota.has_room(usage) && may_pause(&request.operation) {
            self.pause(usage).await;
        }
        drop(frame_charge);
        match self.admit(&request, before_bytes - messages.remaining()) {
            Ok(charge) => {
                self.client.begin(&mut request, charge);
                let connection = self.connection;
                self.executor.inbox.push(Input::Request { connection, request });
            }
            Err(outcome) => {
                let response = Response { request_id: request.request_id, outcome };
                self.executor.answer(self.client, &response);
                drop(request);
                // Nothing else here may wait. Turns and other connections must go on.
                yield_now().await;
            }
        }
        // This wait needs no limit: the client ends it by reading.
        let has_unread = || outbound.queued_bytes() > MIN_REQUEST_BYTES;
        quota.wait_for_room(Usage::Answer, has_unread).await;
        self.executor.inbox.wait_for_requests().await;
        Ok(())
    }

    /// Waits for room, unless the latest pause has just ended.
    async fn pause(&mut self, usage: Usage) {
        let now_us = self.executor.now_us();
        if now_us >= self.pause_ends_us + PAUSE_US {
            self.pause_ends_us = now_us + PAUSE_US;
        }
        if now_us < self.pause_ends_us {
            let timeout = sleep(Duration::from_micros(self.pause_ends_us - now_us));
            self.client.quota.wait_for_room(usage, || true).or(timeout).await;
        }
    }

    /// Counts a request for the shard, or returns the answer to one that the shard must not see.
    fn admit(&self, request: &Request, request_bytes: usize) -> Result<Charge, Outcome> {
        self.client.check(request)?;
        if matches!(request.operation, Operation::Identity) {
            let identity = self.client.identity(self.executor.policy().as_deref(), read_wall_us());
            return Err(match identity {
                Some(identity) => Outcome::Identity(identity.to_bytes()),
                None => Outcome::Rejected(Rejection::NotServing { hint: None }),
            });
        }
        if let (Operation::SqlSessions(request), Some(sessions)) =
            (&request.operation, &self.executor.sql_sessions)
        {
            return Err(self.client.ask_about_sessions(*request, sessions));
        }
        self.client.quota.admit(&request.operation, request_bytes).ok_or_else(|| {
            self.executor.clients.borrow_mut().count_limited_request();
            Outcome::Rejected(Rejection::Overloaded)
        })
    }
}

/// A request for locks would hold back the transactions that it competes with. One beyond the size
/// limits would hold much memory that no quota counts. A watch without room polls instead.
fn may_pause(operation: &Operation) -> bool {
    claim_of(operation).is_none()
        && Usage::of(operation) != Usage::Watch
        && operation.check().is_ok()
}
