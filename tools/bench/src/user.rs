//! The user of the load on a new cluster with TLS.

use palisade_access::Grant;
use palisade_client::{Client, ClientBuilder};
use palisade_cluster::{Cluster, ClusterError, add_user};

/// The keys of a load lie under `user/`. The other prefixes make a node search for each key, as
/// in the role of an application.
const PREFIXES: [&str; 8] =
    ["account/", "cart/", "event/", "order/", "session/", "stock/", "user/", "visit/"];

/// Adds the user, and returns a builder that logs in with its token.
pub(crate) async fn add_load_user(
    cluster: &Cluster,
    admin: &Client,
) -> Result<ClientBuilder, ClusterError> {
    let grants = PREFIXES.map(|it| [Grant::Read(it.into()), Grant::Write(it.into())]).concat();
    Ok(cluster.tls_builder().token(add_user(admin, "bench", grants).await?))
}
