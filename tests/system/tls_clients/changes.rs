//! Changes of TLS in a running cluster, under a load in both modes that must have no error.

use std::{
    mem,
    time::{Duration, Instant},
};

use palisade_client::{Client, ClientBuilder, ClientError, LoginRefusal, TlsFailure, TlsOptions};
use palisade_cluster::{Cluster, TlsMode};
use palisade_history::Operation;
use palisade_load::{Keys, LoadOptions, Stop, Workload};
use palisade_tls::{Authority, Validity};
use tokio::sync::Notify;

use crate::support::{
    KEYS, PATIENCE, load, pause, run,
    secure::{self, Grants},
};

/// Gets and puts with one history, which several clients may continue.
struct CheckedLoad {
    keys: Keys,
    options: LoadOptions,
    start: Instant,
    history: Vec<Operation>,
}

impl CheckedLoad {
    async fn begin(client: &Client) -> Self {
        let mixed = Workload::Mixed { read_percent: 50, by_key: false };
        let options =
            LoadOptions { clients: 4, warm_up: Duration::ZERO, ..load(mixed, 2 * PATIENCE) };
        let (keys, start) =
            (Keys::new(&client.topology().await.unwrap(), None, KEYS).unwrap(), Instant::now());
        let history =
            palisade_load::preload(client, &keys, options.value_bytes, start).await.unwrap();
        Self { keys, options, start, history }
    }

    /// Runs from before a change until two seconds after it, when nodes have rechecked their links.
    async fn run_during(&mut self, client: &Client, change: impl Future<Output = ()>) {
        let (stop, measuring, history) =
            (Stop::default(), Notify::new(), mem::take(&mut self.history));
        let on = async |_| measuring.notify_one();
        let load = palisade_load::run_until(
            client,
            &self.keys,
            self.options,
            self.start,
            history,
            &stop,
            on,
        );
        let change = async {
            measuring.notified().await;
            change.await;
            pause(Duration::from_secs(2)).await;
            stop.request();
        };
        let (measured, ()) = tokio::join!(load, change);
        assert_eq!((measured.errors, measured.first_error), (0, None));
        assert!(measured.ops > 0, "the load did nothing");
        self.history = measured.history;
    }

    async fn check(mut self, client: &Client) {
        palisade_load::read_back(client, &self.keys, self.start, &mut self.history).await.unwrap();
        palisade_history::check(&self.history).unwrap();
    }
}

async fn restart_each(cluster: &mut Cluster, mode: TlsMode) {
    for node in 0..cluster.nodes() {
        assert!(cluster.stop(node).unwrap(), "{}", cluster.last_words(node));
        cluster.set_tls(node, Some(mode));
        cluster.start_node(node).unwrap();
        cluster.wait_until_serving().await.unwrap();
    }
}

/// Waits until connecting to each shard has an expected error, or none.
async fn wait_for_logins(
    cluster: &Cluster,
    builder: ClientBuilder,
    is_expected: impl Fn(Option<&ClientError>) -> bool,
) {
    let start = Instant::now();
    for address in cluster.addresses() {
        while let error = builder.connect(&[address]).await.err()
            && !is_expected(error.as_ref())
        {
            assert!(start.elapsed() < PATIENCE, "{address}: {error:?}");
            pause(Duration::from_millis(100)).await;
        }
    }
}

#[test]
#[ignore = "nightly"]
fn cluster_changes_over_from_plain_text_to_required_tls() {
    run(async {
        let mut cluster = Cluster::prepare(secure::options()).unwrap();
        for node in 0..cluster.nodes() {
            cluster.set_tls(node, None);
            cluster.start_node(node).unwrap();
        }
        let plain = cluster.wait_until_serving().await.unwrap();
        assert!(!plain.internal().uses_tls());
        let mut load = CheckedLoad::begin(&plain).await;
        load.run_during(&plain, restart_each(&mut cluster, TlsMode::Optional)).await;
        let ann = secure::user(&cluster, &plain, "ann", Grants::ALL_KEYS).await;
        load.run_during(&ann, restart_each(&mut cluster, TlsMode::Required)).await;
        load.check(&ann).await;
        wait_for_logins(&cluster, cluster.client_options().into(), |error| {
            matches!(
                error,
                Some(ClientError::LoginRefused { refusal: LoginRefusal::TlsNeeded, .. })
            )
        })
        .await;
    });
}

/// Replaces the key and certificate of each node, and waits until they are in use. Only the new
/// certificates list the host `mark`.
async fn replace_certificates(cluster: &Cluster, authority: &Authority, mark: &str) {
    for node in 0..cluster.nodes() {
        let issued = authority.issue_node(&["127.0.0.1", mark], Validity::days(99)).unwrap();
        cluster.certificates().install(node, &issued).unwrap();
    }
    let tls = TlsOptions::ca_pem(authority.certificate_pem()).server_name(mark);
    wait_for_logins(cluster, cluster.client_builder().tls(tls), |error| error.is_none()).await;
}

async fn replace_authority(cluster: &Cluster) {
    let certificates = cluster.certificates();
    let (old, new) =
        (certificates.authority(), &Authority::create("next", Validity::days(99)).unwrap());
    let user_of = |authority: &Authority| {
        let issued = authority.issue_user("ann", Validity::days(1)).unwrap();
        let tls = TlsOptions::ca_file(certificates.ca_file());
        ClientBuilder::new().tls(tls.certificate_pem(issued.certificate_pem, issued.key_pem))
    };
    certificates.trust(&[old, new]).unwrap();
    wait_for_logins(cluster, user_of(new), |error| error.is_none()).await;
    replace_certificates(cluster, new, "third").await;
    certificates.trust(&[new]).unwrap();
    wait_for_logins(cluster, user_of(old), |error| {
        matches!(error, Some(ClientError::Tls { failure: TlsFailure::ClientUntrusted, .. }))
    })
    .await;
}

#[test]
#[ignore = "nightly"]
fn certificates_and_their_authority_are_replaced_without_a_restart() {
    run(async {
        let (mut cluster, admin) = secure::start().await;
        let ann = secure::user(&cluster, &admin, "ann", Grants::ALL_KEYS).await;
        let mut load = CheckedLoad::begin(&ann).await;
        let old = cluster.certificates().authority();
        load.run_during(&ann, replace_certificates(&cluster, old, "second")).await;
        load.run_during(&ann, replace_authority(&cluster)).await;
        cluster.wait_until_serving().await.unwrap();
        // The client's sessions are older than the authority. New ones need its current CA file.
        load.run_during(&ann, restart_each(&mut cluster, TlsMode::Required)).await;
        load.check(&ann).await;
    });
}
