//! Connections of clients.

use std::{mem, rc::Rc};

use futures_lite::FutureExt;
use palisade_shard::Input;
use palisade_wire::{
    ClientHello, FrameDecoder, FrameKind, Offer, Outcome, Refusal, Rejection, Request, Response,
    decode_exact,
};

use super::{
    handshake::{Gate, Handshake},
    outbound::Outbound,
    refusals::{ConnectionError, Side},
    sockets::{prepare, remote_address},
    tunnel,
};
use crate::{executor::Executor, reactor::Connection};

/// Serves one client until it disconnects or sends an invalid frame. Refuses it if the port has no
/// `room`.
pub(crate) async fn serve_client(
    executor: Rc<Executor>,
    gate: Rc<Gate>,
    connection: Connection,
    room: Result<(), Refusal>,
) {
    let address = remote_address(&connection);
    if let Err(error) = serve(&executor, &gate, connection, room).await {
        executor.report_connection(Side::Client, address, &error);
    }
}

async fn serve(
    executor: &Executor,
    gate: &Gate,
    mut accepting: Connection,
    room: Result<(), Refusal>,
) -> Result<(), ConnectionError> {
    prepare(&accepting)?;
    let mut decoder = FrameDecoder::for_handshake();
    let handshake = Handshake { connection: &mut accepting, decoder: &mut decoder };
    let check = |hello: &ClientHello| {
        if hello.cluster_id.is_some_and(|expected| expected != gate.cluster_id) {
            return Err(Refusal::OtherCluster { cluster_id: gate.cluster_id });
        }
        Offer::of(&hello.nonce).accept(executor.oldest_client())?;
        room.map(|()| hello.key)
    };
    let port = (gate, &gate.clients);
    let log_in = async |handshake: &mut Handshake<'_>, _| {
        let (hello, payload, _) = handshake.receive_client_hello().await?;
        Ok((hello, handshake.welcome_key(port, payload, check(&hello)?).await?))
    };
    let (hello, accepted) = handshake.accept(port, log_in).await?;
    decoder.end_handshake();
    let Connection { reader, writer, .. } = &mut accepting;
    let (connection, outbound) =
        (executor.new_connection(), Outbound::new(executor.queued_bytes.clone()));
    outbound.set_version(Offer::of(&hello.nonce).version);
    executor.clients.borrow_mut().insert(connection, outbound.clone());

    let requests = async {
        let partial = &executor.partial_of_clients;
        let mut is_first = true;
        loop {
            let frame = partial.read_frame(reader, &mut decoder).await?;
            if mem::take(&mut is_first) && frame.kind == FrameKind::Tunnel {
                return Ok(Some(decode_exact(frame.payload)?));
            }
            if frame.kind != FrameKind::Request {
                return Err(ConnectionError::UNEXPECTED);
            }
            let request = decode_exact::<Request>(frame.payload)?;
            if request.operation.is_administrative() && !accepted.is_admin() {
                let outcome = Outcome::Rejected(Rejection::NotPermitted);
                executor.reject(connection, Response { request_id: request.request_id, outcome });
                // Nothing else here may wait. Turns and other connections must go on.
                futures_lite::future::yield_now().await;
            } else {
                executor.inbox.push(Input::Request { connection, request });
            }
            executor.inbox.wait_for_requests().await;
        }
    };
    let answers = async {
        outbound.drain_into(writer).or(outbound.wait_closed()).await;
        if outbound.is_overfull() { Err(ConnectionError::Unread) } else { Ok(None) }
    };
    // Both end together, so that no queue or socket outlives its place among the connections.
    let tunnel_to = requests.or(answers).await;
    executor.clients.borrow_mut().remove(&connection);
    outbound.close();
    let Some(to) = tunnel_to? else { return Ok(()) };
    let client = Handshake { connection: &mut accepting, decoder: &mut decoder };
    tunnel::relay(executor, gate, client, to).await.map(drop)
}
