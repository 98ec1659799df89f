//! TLS within TLS, for a client that reaches one forwarded port.

use std::{fs, path::Path, time::Duration};

use palisade_client::{ClientError, TlsFailure, TlsOptions};
use palisade_cluster::{Cluster, ClusterOptions, Proxy};
use palisade_tls::Validity;

use super::refusals::{first_error, tls_failure};
use crate::support::{
    preload::with_own_names,
    run,
    secure::{self, Grants},
    wait_until_all_serve,
};

/// Starts the nodes `db-0` to `db-2`, whose names only they can resolve. Each certificate lists
/// one name.
fn start_named(cluster: &mut Cluster, hosts: &Path) {
    let name = |node: u16| format!("db-{node}");
    fs::create_dir_all(hosts).unwrap();
    (0..3).for_each(|node| fs::write(hosts.join(name(node)), "127.0.0.1").unwrap());
    for node in 0..3 {
        let issued =
            cluster.certificates().authority().issue_node(&[name(node)], Validity::days(99));
        cluster.certificates().install(node, &issued.unwrap()).unwrap();
        cluster.change_config(node, |config| {
            config.nodes.iter_mut().for_each(|it| it.host = name(it.node.0).parse().unwrap());
        });
        start_node(cluster, node, hosts);
    }
}

fn start_node(cluster: &mut Cluster, node: u16, hosts: &Path) {
    let environment = vec![("PALISADE_TEST_HOSTS", hosts.display().to_string())];
    cluster.start_node_with(node, environment).unwrap();
}

#[test]
fn forwarded_port_reaches_each_node_under_its_own_name() {
    with_own_names(|outside| {
        run(async {
            let mut cluster =
                Cluster::prepare(ClusterOptions { shards: 1, ..secure::options() }).unwrap();
            let proxy = Proxy::start(vec![cluster.addresses()[0]]).unwrap();
            start_named(&mut cluster, &outside.join("inside"));
            let (seeds, builder) =
                ([proxy.address()], cluster.client_builder().timeout(Duration::from_secs(60)));
            match builder.connect(&seeds).await.unwrap_err() {
                ClientError::Tls { host, failure: TlsFailure::NodeWrongName, .. } => {
                    assert_eq!(host, "127.0.0.1");
                }
                other => panic!("{other}"),
            }

            let tls = TlsOptions::ca_file(cluster.certificates().ca_file()).server_name("db-0");
            let admin = builder.tls(tls.clone()).connect(&seeds).await.unwrap();
            wait_until_all_serve(&admin).await;
            let token = secure::token(&cluster, &admin, "ann", Grants::ALL_KEYS).await;
            let ann = cluster.tls_builder().tls(tls).token(token).connect(&seeds).await.unwrap();
            wait_until_all_serve(&ann).await;
            // It exceeds the buffers of both sessions.
            let large = vec![7; 200 << 10];
            for first in (1..=u8::MAX).step_by(86) {
                ann.put([first], large.clone()).await.unwrap();
                assert!(ann.get([first]).await.unwrap().unwrap().value == large);
            }

            // The cause at the only seed explains more than the names that don't resolve.
            cluster.kill(0).unwrap();
            cluster.set_tls(0, None);
            start_node(&mut cluster, 0, &outside.join("inside"));
            assert_eq!(tls_failure(first_error(&ann).await), TlsFailure::NoTls);
        });
    });
}

#[test]
fn seed_with_a_foreign_certificate_leaves_an_outage_retryable() {
    run(async {
        let options = || ClusterOptions { nodes: 1, shards: 1, ..secure::options() };
        let (foreign, _) = secure::start_with(options()).await;
        let (mut cluster, _) = secure::start_with(options()).await;
        let seeds = [cluster.addresses()[0], foreign.addresses()[0]];
        let client = cluster.client_builder().connect(&seeds).await.unwrap();
        cluster.kill(0).unwrap();
        let error = client.with_timeout(Duration::from_secs(3)).get("key").await.unwrap_err();
        assert!(error.is_retryable(), "{error}");
    });
}
