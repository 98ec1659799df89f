//! Finds a cluster by some of its addresses.

use std::time::Duration;

use futures_util::{StreamExt, stream::FuturesUnordered};
use palisade_control::{Endpoint, Topology};
use tokio::time::{sleep, timeout};

use super::{
    connect_error::DialError,
    dialer::{Dialer, stagger},
    handshake::Opened,
};
use crate::ClientError;

/// Pause after no address has answered.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// Requests the topology from all addresses, and returns the answers as they come. An address that
/// is silent does not delay the others.
pub(crate) fn ask_all(
    dialer: &Dialer,
    addresses: &[Endpoint],
) -> FuturesUnordered<impl Future<Output = Result<Topology, DialError>>> {
    stagger(addresses.iter().map(|it| dialer.open_at(it, Opened::fetch_topology)).collect())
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
