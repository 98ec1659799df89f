//! Clusters with TLS, and their users.

use palisade_client::{Client, TlsOptions};
use palisade_cluster::{Cluster, ClusterOptions, TlsMode};
use palisade_tls::Validity;

pub(crate) fn options() -> ClusterOptions {
    ClusterOptions { tls: Some(TlsMode::Required), ..super::options() }
}

/// Starts three nodes. Returns them, and the client of an administrator.
pub(crate) async fn start() -> (Cluster, Client) {
    start_with(options()).await
}

pub(crate) async fn start_with(options: ClusterOptions) -> (Cluster, Client) {
    let mut cluster = Cluster::start(options).unwrap();
    let admin = cluster.wait_until_serving().await.unwrap();
    (cluster, admin)
}

/// Returns the settings of a client with a new certificate for a user.
pub(crate) fn certificate(cluster: &Cluster, name: &str) -> TlsOptions {
    let certificates = cluster.certificates();
    let issued = certificates.authority().issue_user(name, Validity::days(1)).unwrap();
    TlsOptions::ca_file(certificates.ca_file())
        .certificate_pem(issued.certificate_pem, issued.key_pem)
}
