//! The connections of a node's clock. The first shard opens and accepts them on its peer port, and
//! hands them over after the handshake. The side that has dialed asks, and the other answers.

use std::{
    cell::RefCell,
    collections::BTreeMap,
    io, net,
    rc::Rc,
    time::{Duration, Instant},
};

use bytes::BytesMut;
use palisade_timekeeping::{Audience, TimeMessage};
use palisade_tls::Session;
use palisade_wire::{ClusterVersion, Encode, FrameDecoder, FrameKind, NodeId, write_frame};
use tokio::{
    io::AsyncReadExt,
    net::{
        TcpStream,
        tcp::{OwnedReadHalf, OwnedWriteHalf},
    },
    sync::{mpsc, oneshot},
    task::{JoinHandle, spawn_local},
};

use crate::net::refusals::ConnectionError;

/// A connection whose questions stay unanswered for this long is replaced. After a partition, TCP
/// may take minutes to send them again.
const SILENCE: Duration = Duration::from_secs(1);

/// Messages that have arrived and wait for the clock, at most.
const MAX_ARRIVED: usize = 256;

/// A connection after its handshake.
#[derive(Debug)]
pub(crate) struct Link {
    pub(crate) peer: NodeId,
    pub(crate) is_dialed: bool,
    pub(crate) version: ClusterVersion,
    pub(crate) stream: net::TcpStream,
    pub(crate) session: Option<Box<Session>>,
    /// The decoder of the handshake, with the bytes that followed it. Its limit suits the clock.
    pub(crate) decoder: FrameDecoder,
    /// Receives the error that ends the connection. Dropping either side ends it too.
    pub(crate) ended: oneshot::Sender<ConnectionError>,
}

/// A peer, and whether this node has dialed it.
type LinkKey = (NodeId, bool);

/// The open connections: at most two for each peer.
pub(super) struct Links {
    open: BTreeMap<LinkKey, OpenLink>,
    sender: mpsc::Sender<(LinkKey, TimeMessage)>,
    arrived: mpsc::Receiver<(LinkKey, TimeMessage)>,
}

struct OpenLink {
    writer: OwnedWriteHalf,
    version: ClusterVersion,
    session: Option<Rc<RefCell<Session>>>,
    reading: JoinHandle<()>,
    /// When the first question since the last answer was sent.
    asked: Option<Instant>,
}

impl Links {
    pub(super) fn new() -> Self {
        let (sender, arrived) = mpsc::channel(MAX_ARRIVED);
        Self { open: BTreeMap::new(), sender, arrived }
    }

    /// Adds a connection, in place of an earlier one.
    pub(super) async fn add(&mut self, link: Link) {
        let Link { peer, is_dialed, version, stream, session, decoder, mut ended } = link;
        // Sending fails only if the shard has ended.
        let (reader, writer) = match register(stream).await {
            Ok(stream) => stream.into_split(),
            Err(error) => return drop(ended.send(error.into())),
        };
        let (key, sender) = ((peer, is_dialed), self.sender.clone());
        let session = session.map(|session| Rc::new(RefCell::new(*session)));
        let messages = read(reader, session.clone(), decoder, key, sender);
        let reading = spawn_local(async move {
            tokio::select! {
                Err(error) = messages => drop(ended.send(error)),
                () = ended.closed() => {}
            }
        });
        self.open.insert(key, OpenLink { writer, version, session, reading, asked: None });
    }

    /// Waits for the next message.
    pub(super) async fn receive(&mut self) -> (NodeId, TimeMessage) {
        let (key, message) = self.arrived.recv().await.expect("this holds a sender");
        self.open.entry(key).and_modify(|link| link.asked = None);
        (key.0, message)
    }

    pub(super) fn ask(&mut self, audience: Audience, question: &TimeMessage) {
        let now = Instant::now();
        self.open.retain(|&(peer, is_dialed), link| {
            let is_asked = is_dialed && audience.includes(peer);
            !link.reading.is_finished() && (!is_asked || link.ask(question, now))
        });
    }

    pub(super) fn answer(&mut self, to: NodeId, answer: &TimeMessage) {
        let key = (to, false);
        if self.open.get(&key).is_some_and(|link| !link.send(answer)) {
            self.open.remove(&key);
        }
    }
}

impl OpenLink {
    /// Sends a question. Returns false if the connection must end.
    fn ask(&mut self, question: &TimeMessage, now: Instant) -> bool {
        now < *self.asked.get_or_insert(now) + SILENCE && self.send(question)
    }

    /// Returns false if the connection must end. One whose buffer is full is of no use for time.
    fn send(&self, message: &TimeMessage) -> bool {
        let frame = &frame_of(&message.restricted_to(self.version));
        let write = |bytes: &[u8]| self.writer.try_write(bytes).is_ok_and(|it| it == bytes.len());
        let Some(session) = &self.session else { return write(frame) };
        let mut records = BytesMut::new();
        session.borrow_mut().send(frame, &mut records).is_ok() && write(&records)
    }
}

impl Drop for OpenLink {
    fn drop(&mut self) {
        self.reading.abort();
    }
}

async fn register(stream: net::TcpStream) -> io::Result<TcpStream> {
    stream.set_nonblocking(true)?;
    let stream = TcpStream::from_std(stream)?;
    // A write fails until the runtime has seen this. Only the handshake was sent, so there is room.
    stream.writable().await?;
    Ok(stream)
}

fn frame_of(message: &TimeMessage) -> BytesMut {
    let mut frame = BytesMut::with_capacity(256);
    write_frame(&mut frame, FrameKind::Time, |out| message.encode(out));
    frame
}

/// Passes the messages of a connection on, until it fails or the clock ends.
async fn read(
    mut reader: OwnedReadHalf,
    session: Option<Rc<RefCell<Session>>>,
    mut decoder: FrameDecoder,
    key: LinkKey,
    arrived: mpsc::Sender<(LinkKey, TimeMessage)>,
) -> Result<(), ConnectionError> {
    let mut bytes = [0; 1024];
    loop {
        match decoder.next_frame()? {
            Some(frame) if frame.kind == FrameKind::Time => {
                if arrived.send((key, TimeMessage::from_bytes(&frame.payload)?)).await.is_err() {
                    return Ok(());
                }
            }
            Some(_) => return Err(ConnectionError::UNEXPECTED),
            None => match (reader.read(&mut bytes).await?, &session) {
                (0, _) => return Err(ConnectionError::Closed),
                (read, Some(tls)) => tls.borrow_mut().receive(&bytes[..read], decoder.buffer())?,
                (read, None) => decoder.buffer().extend_from_slice(&bytes[..read]),
            },
        }
    }
}
