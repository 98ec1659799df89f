//! Clusters with TLS, and their users.

use palisade_access::Grant;
use palisade_client::{Client, TlsOptions, Token};
use palisade_cluster::{Cluster, ClusterOptions, TlsMode, add_user};
use palisade_tls::Validity;

/// The rights of a role, by prefixes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Grants<'a> {
    pub(crate) read: &'a [&'a str],
    pub(crate) write: &'a [&'a str],
    pub(crate) is_admin: bool,
}

impl Grants<'_> {
    pub(crate) const NONE: Self = Self { read: &[], write: &[], is_admin: false };
    pub(crate) const ALL_KEYS: Self = Self { read: &[""], write: &[""], is_admin: false };
}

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

/// Adds a role and a user of one name. Returns its token once every running shard admits it.
pub(crate) async fn token(
    cluster: &Cluster,
    admin: &Client,
    name: &str,
    grants: Grants<'_>,
) -> Token {
    let read = grants.read.iter().map(|it| Grant::Read(it.to_string().into()));
    let write = grants.write.iter().map(|it| Grant::Write(it.to_string().into()));
    let all = read.chain(write).chain(grants.is_admin.then_some(Grant::Administer));
    let added = add_user(admin, name, all.collect()).await;
    added.unwrap_or_else(|error| panic!("{error}\n{}", super::last_words(cluster)))
}

/// Adds a user like [`token`], and returns its client.
pub(crate) async fn user(
    cluster: &Cluster,
    admin: &Client,
    name: &str,
    grants: Grants<'_>,
) -> Client {
    let builder = cluster.tls_builder().token(token(cluster, admin, name, grants).await);
    let client = builder.connect(&cluster.addresses()).await.unwrap();
    client.internal().wait_until_dialed().await;
    client
}

/// Returns the settings of a client with a new certificate for a user.
pub(crate) fn certificate(cluster: &Cluster, name: &str) -> TlsOptions {
    let certificates = cluster.certificates();
    let issued = certificates.authority().issue_user(name, Validity::days(1)).unwrap();
    TlsOptions::ca_file(certificates.ca_file())
        .certificate_pem(issued.certificate_pem, issued.key_pem)
}
