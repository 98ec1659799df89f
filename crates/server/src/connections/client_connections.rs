//! The connection of a client, from its login to its end.

use std::time::Duration;

use futures_lite::FutureExt;
use palisade_shard::ConnectionId;
use palisade_wire::{Encode, FrameDecoder, FrameKind, PeerAddress, Refusal, write_frame};

use super::{client_login::log_in, client_requests::RequestReader, tunnel};
use crate::{
    access::{audit::Event, client::Client, login::Ending, places::Place},
    executor::Executor,
    net::{
        handshake::{Gate, Handshake},
        refusals::{ConnectionError, Side},
        sockets::prepare,
    },
    reactor::{Connection, sleep},
};

/// How long the queued answers and the refusal are sent after a login has ended.
const LINGER: Duration = Duration::from_millis(200);

/// Serves one client until it disconnects, sends an invalid frame, or its login ends.
pub(crate) async fn serve_client(
    executor: &Executor,
    gate: &Gate,
    mut connection: Connection,
    place: &Place,
) -> Result<(), ConnectionError> {
    prepare(&connection)?;
    let mut decoder = FrameDecoder::for_handshake();
    let handshake = Handshake { connection: &mut connection, decoder: &mut decoder };
    let steps = async |handshake: &mut Handshake<'_>, certificate| {
        log_in((executor, gate), handshake, certificate, place).await
    };
    let (login, _seat, offer) = handshake.accept((gate, &gate.clients), steps).await?;
    decoder.end_handshake();
    let from = (place.address, connection.is_tls());
    let (id, client) = executor.clients.borrow_mut().connect(login, from, offer);
    let result = match exchange(executor, (id, &client), &mut connection, &mut decoder).await {
        Ok(Some(to)) => {
            let stream = Handshake { connection: &mut connection, decoder: &mut decoder };
            relay(executor, gate, &client, stream, to).await
        }
        result => result.map(drop),
    };
    if let Some(Ending::Refused(refusal)) = client.disconnect() {
        let error = Refusal::from(refusal).into();
        executor.report_connection(Side::Client, place.address.to_string(), &error);
    }
    result
}

/// Reads requests and writes answers. Returns the target if the client requests a tunnel.
async fn exchange(
    executor: &Executor,
    (id, client): (ConnectionId, &Client),
    Connection { reader, writer, .. }: &mut Connection,
    decoder: &mut FrameDecoder,
) -> Result<Option<PeerAddress>, ConnectionError> {
    let outbound = &client.outbound;
    let requests = async {
        let reading = RequestReader::new(executor, id, client).run(reader, decoder);
        let ending = match client.until_ended(reading).await {
            Ok(result) => return result.map(Some),
            Err(ending) => ending,
        };
        if let Ending::Refused(refusal) = ending {
            let refusal = Refusal::from(refusal);
            outbound.push(|out| write_frame(out, FrameKind::Refusal, |out| refusal.encode(out)));
        }
        outbound.end();
        sleep(LINGER).await;
        Ok(None)
    };
    let answers = async {
        outbound.drain_into(writer).or(outbound.wait_closed()).await;
        if outbound.is_overfull() { Err(ConnectionError::Unread) } else { Ok(None) }
    };
    // Both end together, so that no queue or socket outlives its place among the connections.
    requests.or(answers).await
}

/// Relays a tunnel while the login holds. Only its target can send a refusal within it.
async fn relay(
    executor: &Executor,
    gate: &Gate,
    client: &Client,
    stream: Handshake<'_>,
    to: PeerAddress,
) -> Result<(), ConnectionError> {
    client.outbound.close();
    client.record(Event::Tunnel { to: to.to_string() });
    let relayed = client.until_ended(Box::pin(tunnel::relay(executor, gate, stream, to))).await;
    relayed.map_or(Ok(()), |result| result.map(drop))
}
