//! Finds a cluster by some of its addresses.

use std::time::Duration;

use futures_util::{StreamExt, stream::FuturesUnordered};
use palisade_control::{Endpoint, Fetched, MapFetch, RangeMap, Topology, TopologyPart};
use palisade_wire::{ClusterVersion, MapQuery, Operation, Outcome, WireError};
use tokio::time::{sleep, timeout};

use super::{
    connect_error::{ConnectError, DialError},
    dialer::{Dialer, stagger},
    handshake::Opened,
};
use crate::ClientError;

/// Pause after no address has answered.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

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
            first => Ok((opened.stream.peer_addr()?, opened, first)),
        }
    };
    let (address, opened, first) = dialer.open_at(endpoint, begin).await?;
    read_pages(opened, first).await.map_err(|cause| DialError { address, cause })
}

/// Completes a topology, of which `outcome` is the first answer.
async fn read_pages(mut opened: Opened, mut outcome: Outcome) -> Result<Topology, ConnectError> {
    let (mut fetch, mut loaded) = (MapFetch::default(), None::<RangeMap>);
    loop {
        let TopologyPart { nodes, now_ts, reply } = match outcome {
            Outcome::RangeMap(topology) => return Ok(Topology::from_bytes(&topology)?),
            Outcome::MapPart(part) => TopologyPart::from_bytes(&part)?,
            _ => return Err(ConnectError::NoAnswer),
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
        loop {
            let mut all_refuse = !addresses.is_empty();
            let mut answers = ask_all(dialer, addresses);
            while let Some(answer) = answers.next().await {
                let error = match answer {
                    Ok(topology) => return Some(topology),
                    Err(failure) => failure.for_caller(),
                };
                all_refuse &= error.as_ref().is_some_and(|error| !error.is_retryable());
                // If one address may accept a later try, the error is retryable.
                let causes = refused.take().into_iter().chain(error);
                refused = causes.max_by_key(ClientError::is_retryable);
            }
            if all_refuse {
                return None;
            }
            sleep(RETRY_PAUSE).await;
        }
    };
    if let Ok(Some(topology)) = timeout(limit, search).await {
        return Ok(topology);
    }
    if let Some(error) = refused {
        return Err(error);
    }
    let addresses: Vec<_> = addresses.iter().map(ToString::to_string).collect();
    Err(ClientError::Unreachable { addresses: addresses.join(", ") })
}
