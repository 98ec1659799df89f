//! Finds a cluster by some of its addresses.

use std::time::Duration;

use futures_util::{StreamExt, stream::FuturesUnordered};
use palisade_map::{Endpoint, Fetched, MapFetch, RangeMap, Topology, TopologyPart};
use palisade_wire::{ClusterVersion, MapQuery, Operation, Outcome, WireError};
use tokio::time::{sleep, timeout};

use super::{
    backoff::Backoff,
    connect_error::{ConnectError, DialError},
    dialer::{Dialer, stagger},
    handshake::Opened,
};
use crate::ClientError;

/// Time limit for each further page of the range map.
const PAGE_TIMEOUT: Duration = Duration::from_secs(5);

/// Requests the topology from all addresses, and returns the answers as they come. An address that
/// is silent does not delay the others.
pub(crate) fn ask_all(
    dialer: &Dialer,
    addresses: &[Endpoint],
) -> FuturesUnordered<impl Future<Output = Result<Topology, DialError>>> {
    stagger(addresses.iter().map(|it| fetch_topology(dialer, it)).collect())
}

/// Requests the topology at an endpoint. Fails also if its node is shutting down.
async fn fetch_topology(dialer: &Dialer, endpoint: &Endpoint) -> Result<Topology, DialError> {
    let begin = |mut opened: Opened| async move {
        let is_old = opened.node_version() < ClusterVersion::RECORDED_VERSIONS;
        let whole = if is_old { Operation::RangeMap } else { Operation::MapPart(MapQuery::Whole) };
        match opened.ask(whole).await? {
            Outcome::Rejected(_) => Err(ConnectError::NoAnswer),
            first => Ok((opened.address, opened, first)),
        }
    };
    let (address, opened, first) =
        dialer.open_at(endpoint, dialer.host_of(endpoint), begin).await?;
    read_pages(opened, first).await.map_err(|cause| DialError {
        address,
        host: endpoint.host.clone(),
        cause,
    })
}

/// Completes a topology, of which `outcome` is the first answer.
async fn read_pages(mut opened: Opened, mut outcome: Outcome) -> Result<Topology, ConnectError> {
    let (mut fetch, mut loaded) = (MapFetch::default(), None::<RangeMap>);
    loop {
        let TopologyPart { nodes, now_ts, reply } = match outcome {
            Outcome::RangeMap(topology) => return Ok(Topology::from_bytes(&topology)?),
            Outcome::MapPart(part) => TopologyPart::from_bytes(&part)?,
            Outcome::Rejected(_) => return Err(ConnectError::NoAnswer),
            _ => return Err(WireError::Invalid("the answer is no range map").into()),
        };
        match (fetch.receive(&reply)?, &mut loaded) {
            (Fetched::Map(map), _) => loaded = Some(*map),
            (Fetched::Updates(updates), Some(map)) => updates.iter().for_each(|it| map.install(it)),
            _ => {}
        }
        let Some(query) = fetch.next_query(loaded.as_ref().map_or(0, RangeMap::version)) else {
            let ranges = loaded.ok_or(WireError::Invalid("the answers hold no range map"))?;
            return Ok(Topology { cluster_id: opened.cluster_id(), nodes, ranges, now_ts });
        };
        let asked = timeout(PAGE_TIMEOUT, opened.ask(Operation::MapPart(query))).await;
        outcome = asked.map_err(|_| ConnectError::NoAnswer)??;
    }
}

/// Requests the cluster's topology, until a seed answers, all refuse for good, or `limit` has
/// passed.
pub(crate) async fn discover(dialer: &Dialer, limit: Duration) -> Result<Topology, ClientError> {
    let (addresses, mut refused) = (&dialer.seeds, None);
    let search = async {
        let backoff = Backoff::default();
        loop {
            let (mut final_errors, mut was_costly) = (Vec::new(), false);
            let mut answers = ask_all(dialer, addresses);
            while let Some(answer) = answers.next().await {
                let failure = match answer {
                    Ok(topology) => return Ok(topology),
                    Err(failure) => failure,
                };
                was_costly |= dialer.was_costly(&failure);
                let error = failure.for_caller();
                final_errors.extend(error.clone().filter(|error| !error.is_retryable()));
                // If one address may accept a later try, the error is retryable.
                let causes = refused.take().into_iter().chain(error);
                refused = causes.max_by_key(ClientError::is_retryable);
            }
            if final_errors.len() == addresses.len()
                && let Some(error) = final_errors.pop()
            {
                return Err(error);
            }
            sleep(backoff.pause_after(was_costly)).await;
        }
    };
    if let Ok(result) = timeout(limit, search).await {
        return result;
    }
    if let Some(error) = refused {
        return Err(error);
    }
    let addresses: Vec<_> = addresses.iter().map(ToString::to_string).collect();
    Err(ClientError::Unreachable { addresses: addresses.join(", ") })
}

#[cfg(test)]
mod tests {
    use std::{
        io::{self, Write},
        net::TcpListener,
        thread,
    };

    use bytes::{Bytes, BytesMut};
    use palisade_wire::{
        Encode, FrameKind, LoginRefusal, MapPage, MapReply, NodeId, Offer, PeerAddress, Refusal,
        Response, ShardId, Welcome, write_frame,
    };

    use super::*;

    /// Starts a node that answers one request with an outcome.
    fn node_that_answers(outcome: Outcome) -> Endpoint {
        let at = PeerAddress { node: NodeId(0), shard: ShardId(0) };
        let welcome =
            Welcome { cluster_id: 1, at, nonce: Offer::NEWEST.in_nonce([0; _]), proof: None };
        let (response, mut out) = (Response { request_id: 0, outcome }, BytesMut::new());
        write_frame(&mut out, FrameKind::Welcome, |out| welcome.encode(out));
        write_frame(&mut out, FrameKind::Response, |out| response.encode(out));
        node_that_sends(vec![out])
    }

    /// Starts a node that sends the next of some answers on each connection.
    fn node_that_sends(answers: Vec<BytesMut>) -> Endpoint {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        thread::spawn(move || {
            for out in answers {
                let (mut stream, _) = listener.accept()?;
                stream.write_all(&out)?;
                io::copy(&mut stream, &mut io::sink())?;
            }
            io::Result::Ok(())
        });
        address.into()
    }

    #[tokio::test]
    async fn final_refusal_replaces_an_earlier_retryable_one() {
        let refusals = [LoginRefusal::UsersUnknown, LoginRefusal::UnknownToken].map(Refusal::from);
        let seed = node_that_sends(Vec::from(refusals.map(|refusal| {
            let mut out = BytesMut::new();
            write_frame(&mut out, FrameKind::Refusal, |out| refusal.encode(out));
            out
        })));
        let expected = ClientError::refused(seed.socket_address(), refusals[1]);
        let dialer = Dialer { seeds: vec![seed], ..Dialer::default() };
        assert_eq!(discover(&dialer, Duration::from_secs(60)).await.err(), Some(expected));
    }

    #[test]
    fn answer_without_a_valid_map_is_a_protocol_error() {
        let bytes = Bytes::from_static(&[0xff; 16]);
        let page = MapPage { checksum: crc32fast::hash(&bytes), offset_bytes: 0, is_last: true };
        let reply = MapReply { version: 1, page: Some(page), bytes: bytes.clone() };
        let part = TopologyPart { nodes: Vec::new(), now_ts: None, reply };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        for outcome in [
            Outcome::RangeMap(bytes.clone()),
            Outcome::MapPart(bytes),
            Outcome::MapPart(part.to_bytes()),
            Outcome::ControlDone,
        ] {
            let dialer =
                Dialer { seeds: vec![node_that_answers(outcome.clone())], ..Dialer::default() };
            let found = runtime.block_on(discover(&dialer, Duration::from_secs(5)));
            assert!(matches!(found, Err(ClientError::Protocol(_))), "{outcome:?}: {found:?}");
        }
    }
}
