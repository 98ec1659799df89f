//! Finds a cluster by some of its addresses.

use std::{net::SocketAddr, time::Duration};

use futures_util::{StreamExt, stream::FuturesUnordered};
use palisade_control::Topology;
use tokio::time::{sleep, timeout};

use crate::{
    ClientError,
    connection::{Access, fetch_topology},
};

/// Time limit for the answer of one address.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// Head start of each address over the next one, so that the first is usually the only one asked.
/// All have been asked within [`ANSWER_TIMEOUT`], however many there are.
const HEAD_START: Duration = Duration::from_millis(50);

/// Pause after no address has answered.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// Requests the topology from all addresses, and returns the answers as they come. An address that
/// is silent does not delay the others.
pub(crate) fn ask_all(
    addresses: &[SocketAddr],
    access: Access,
) -> FuturesUnordered<impl Future<Output = Result<Topology, Option<ClientError>>>> {
    let count = u32::try_from(addresses.len()).unwrap_or(u32::MAX);
    let head_start = HEAD_START.min(ANSWER_TIMEOUT / count.max(1));
    let ask = |(address, place): (SocketAddr, u32)| async move {
        if place > 0 {
            sleep(head_start * place).await;
        }
        let fetched = timeout(ANSWER_TIMEOUT, fetch_topology(address, access)).await;
        fetched.map_or(Err(None), |fetched| fetched.map_err(|error| error.at(address)))
    };
    addresses.iter().copied().zip(0..count).map(ask).collect()
}

/// Requests the cluster's topology, until an address answers, all refuse for good, or `limit` has
/// passed.
pub(crate) async fn discover(
    addresses: &[SocketAddr],
    access: Access,
    limit: Duration,
) -> Result<Topology, ClientError> {
    let mut refused = None;
    let search = async {
        loop {
            let mut all_refuse = !addresses.is_empty();
            let mut answers = ask_all(addresses, access);
            while let Some(answer) = answers.next().await {
                let error = match answer {
                    Ok(topology) => return Some(topology),
                    Err(error) => error,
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
