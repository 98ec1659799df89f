//! A socket with its buffers. Each of its futures may be dropped without losing a byte.

use std::{io, mem, rc::Rc, time::Duration};

use bytes::{Bytes, BytesMut};
use palisade_sql::{Code, Error, check_growth};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    time::timeout,
};

use crate::{
    ending::{Ending, Urgency},
    replies::Replies,
    requests::{MAX_LOGIN_BYTES, violation},
};

/// The size of a read, and that from which replies are written without a request for it.
const BUFFER_BYTES: usize = 16 << 10;

/// A message of this size is read although SQL has used up its memory.
const SMALL_MESSAGE_BYTES: usize = 256 << 10;

pub(crate) trait Socket: AsyncRead + AsyncWrite + Unpin {}

impl<T: AsyncRead + AsyncWrite + Unpin> Socket for T {}

pub(crate) struct Stream {
    socket: Box<dyn Socket>,
    input: BytesMut,
    pub(crate) replies: Replies,
    written_bytes: usize,
    /// Why the next message is empty, and how many of its bytes are still to arrive.
    refusal: Option<Error>,
    dropped_bytes: usize,
    pub(crate) max_message_bytes: usize,
    /// Why the connection must end.
    pub(crate) failure: Option<Error>,
    /// An urgent one ends each wait for the client.
    ending: Rc<Ending>,
}

pub(crate) fn lost(error: &io::Error) -> Error {
    Error::new(Code::ConnectionFailure, format!("the connection is lost: {error}"))
}

impl Stream {
    pub(crate) fn new(socket: Box<dyn Socket>, ending: Rc<Ending>) -> Self {
        Self {
            socket,
            input: BytesMut::new(),
            replies: Replies::default(),
            written_bytes: 0,
            refusal: None,
            dropped_bytes: 0,
            max_message_bytes: MAX_LOGIN_BYTES,
            failure: None,
            ending,
        }
    }

    /// Removes the socket, for a handshake. Fails if bytes have arrived that it would not protect.
    pub(crate) fn take_socket(&mut self) -> Result<Box<dyn Socket>, Error> {
        let socket = mem::replace(&mut self.socket, Box::new(tokio::io::empty()));
        if !self.input.is_empty() {
            return Err(violation("received unencrypted data after SSL request"));
        }
        Ok(socket)
    }

    pub(crate) fn set_socket(&mut self, socket: Box<dyn Socket>) {
        self.socket = socket;
    }

    pub(crate) fn fail(&mut self, error: Error) -> Error {
        self.failure.get_or_insert(error).clone()
    }

    /// Returns the tag of the next message, if it has begun to arrive.
    pub(crate) fn next_tag(&self) -> Option<u8> {
        self.input.first().copied()
    }

    /// Returns the messages that have arrived and are not taken. The last one may be incomplete.
    pub(crate) fn input(&self) -> &[u8] {
        &self.input
    }

    /// Waits until a message is complete whose length stands at an offset. Returns its end.
    async fn fill(&mut self, offset: usize) -> Result<usize, Error> {
        loop {
            if let Some(failure) = &self.failure {
                return Err(failure.clone());
            }
            if let Some(length) = self
                .input
                .get(offset..)
                .and_then(|it| it.first_chunk())
                .map(|it| u32::from_be_bytes(*it) as usize)
            {
                if length < 4 || length > self.max_message_bytes {
                    return Err(self.fail(violation(format!(
                        "a message must have 4 to {} bytes, and has {length}",
                        self.max_message_bytes
                    ))));
                }
                if self.input.len() >= offset + length {
                    return Ok(offset + length);
                }
            }
            self.flush().await?;
            if self.input.is_empty() && self.input.capacity() > 4 * BUFFER_BYTES {
                self.input = BytesMut::new();
            }
            self.input.reserve(BUFFER_BYTES);
            let failure = tokio::select! {
                biased;
                cause = self.ending.decided(Urgency::Now) => cause,
                read = self.socket.read_buf(&mut self.input) => match read {
                    Ok(0) => lost(&io::ErrorKind::UnexpectedEof.into()),
                    Ok(bytes) => {
                        self.admit_input(bytes);
                        continue;
                    }
                    Err(error) => lost(&error),
                },
            };
            self.fail(failure);
        }
    }

    /// Takes in the last bytes of the input. A message that finds no memory is replaced by an empty
    /// one with its tag, and the rest of it is dropped as it arrives.
    fn admit_input(&mut self, new_bytes: usize) {
        if self.dropped_bytes > 0 {
            let (start, dropped) =
                (self.input.len() - new_bytes, new_bytes.min(self.dropped_bytes));
            self.input.copy_within(start + dropped.., start);
            self.input.truncate(self.input.len() - dropped);
            self.dropped_bytes -= dropped;
        }
        // Only a message with a tag can be so large, and the input begins with it.
        if self.input.len() > SMALL_MESSAGE_BYTES
            && let [tag, a, b, c, d, ..] = self.input[..]
            && let length = u32::from_be_bytes([a, b, c, d]) as usize
            && (self.input.len()..=self.max_message_bytes).contains(&length)
            && let Err(error) = check_growth(self.input.len(), new_bytes)
        {
            self.dropped_bytes = 1 + length - self.input.len();
            self.input = BytesMut::from(&[tag, 0, 0, 0, 4][..]);
            self.refusal = Some(error);
        }
    }

    /// Fails if the message that was taken last has found no memory.
    pub(crate) fn check_taken(&mut self) -> Result<(), Error> {
        self.refusal.take().map_or(Ok(()), Err)
    }

    /// Waits for the next message of a transaction that may be idle for so long.
    pub(crate) async fn wait(&mut self, limit: Option<Duration>) -> Result<(), Error> {
        self.wait_or_fail(limit, Code::IdleTimeout, "the transaction was idle for too long").await
    }

    /// Like [`Stream::wait`], between two transactions.
    pub(crate) async fn wait_for_transaction(
        &mut self,
        limit: Option<Duration>,
    ) -> Result<(), Error> {
        let message = "terminating connection due to idle-session timeout";
        self.wait_or_fail(limit, Code::IdleSessionTimeout, message).await
    }

    async fn wait_or_fail(
        &mut self,
        limit: Option<Duration>,
        code: Code,
        message: &str,
    ) -> Result<(), Error> {
        let Some(limit) = limit else { return Ok(()) };
        let filled = timeout(limit, self.fill(1)).await;
        filled.unwrap_or_else(|_| Err(self.fail(Error::new(code, message)))).map(drop)
    }

    /// Returns the body of a connection's first message.
    pub(crate) async fn take_first(&mut self) -> Result<Bytes, Error> {
        self.fill(0).await.map(|end| self.input.split_to(end).freeze().slice(4..))
    }

    pub(crate) async fn take(&mut self) -> Result<(u8, Bytes), Error> {
        self.fill(1).await.map(|end| (self.input[0], self.input.split_to(end).freeze().slice(5..)))
    }

    pub(crate) async fn flush_if_full(&mut self) -> Result<(), Error> {
        if self.replies.bytes.len() < BUFFER_BYTES { Ok(()) } else { self.flush().await }
    }

    pub(crate) async fn flush(&mut self) -> Result<(), Error> {
        if self.replies.bytes.is_empty() {
            return Ok(());
        }
        let writing = async {
            while let rest @ [_, ..] = &self.replies.bytes[self.written_bytes..] {
                self.written_bytes += match self.socket.write(rest).await? {
                    0 => return Err(io::ErrorKind::WriteZero.into()),
                    bytes => bytes,
                };
            }
            self.socket.flush().await
        };
        let written = tokio::select! {
            biased;
            written = writing => written,
            cause = self.ending.decided(Urgency::Now) => return Err(self.fail(cause)),
        };
        self.written_bytes = 0;
        self.replies.bytes.clear();
        self.replies.bytes.shrink_to(4 * BUFFER_BYTES);
        written.map_err(|error| self.fail(lost(&error)))
    }
}
