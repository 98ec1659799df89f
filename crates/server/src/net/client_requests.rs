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
    FrameDecoder, FrameKind, Operation, Outcome, PeerAddress, Rejection, Request, Response,
    decode_exact,
};

use super::refusals::ConnectionError;
use crate::{
    access::{
        client::{Client, MIN_REQUEST_BYTES},
        quota::Usage,
    },
    executor::Executor,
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
        let (Client { quota, outbound, .. }, mut is_first) = (self.client, true);
        loop {
            let partial = &self.executor.partial_of_clients;
            let (frame, charge) = partial.read_frame_within(quota, reader, decoder).await?;
            if mem::take(&mut is_first) && frame.kind == FrameKind::Tunnel {
                return Ok(decode_exact(frame.payload)?);
            }
            if frame.kind != FrameKind::Request {
                return Err(ConnectionError::UNEXPECTED);
            }
            let frame_bytes = frame.payload.len();
            let mut request = decode_exact::<Request>(frame.payload)?;
            let usage = Usage::of(&request.operation);
            if !quota.has_room(usage) {
                self.pause(usage).await;
            }
            drop(charge);
            if let Some(outcome) = self.own_answer(&request, usage) {
                let response = Response { request_id: request.request_id, outcome };
                self.executor.answer(self.client, &response);
                drop(request);
                // Nothing else here may wait. Turns and other connections must go on.
                yield_now().await;
            } else {
                self.client.begin(&mut request, usage, frame_bytes);
                self.executor.inbox.push(Input::Request { connection: self.connection, request });
            }
            // This wait needs no limit: the client ends it by reading.
            let has_unread = || outbound.queued_bytes() > MIN_REQUEST_BYTES;
            quota.wait_for_room(Usage::Answer, has_unread).await;
            self.executor.inbox.wait_for_requests().await;
        }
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

    /// Returns the answer to a request that the shard must not see.
    fn own_answer(&self, request: &Request, usage: Usage) -> Option<Outcome> {
        if let Err(rejection) = self.client.check(request) {
            return Some(Outcome::Rejected(rejection));
        }
        if !self.client.quota.has_room(usage) {
            self.executor.clients.borrow_mut().count_limited_request();
            return Some(Outcome::Rejected(Rejection::Overloaded));
        }
        matches!(request.operation, Operation::Identity).then(|| {
            match self.client.identity(self.executor.policy().as_deref(), read_wall_us()) {
                Some(identity) => Outcome::Identity(identity.to_bytes()),
                None => Outcome::Rejected(Rejection::NotServing { hint: None }),
            }
        })
    }
}
