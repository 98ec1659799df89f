//! The types through which the API grows: the builders, and the status of a cluster.

use std::time::Duration;

use palisade::{
    ClientError, ClientOptions, DatabaseBuilder, Error, NodeId, Refusal, StorageOptions,
};
use palisade_cluster::Cluster;

use crate::support::{options, run};

#[test]
fn builder_passes_storage_options_to_each_embedded_address() {
    let dir = tempfile::tempdir().unwrap();
    let storage = StorageOptions { split_keys: vec!["m".into()], ..Default::default() };
    let builder = DatabaseBuilder::new().storage(storage);
    for address in ["mem:", &super::file_address(&dir)] {
        let status = builder.open_blocking(address).unwrap().cluster_status().unwrap();
        assert_eq!(status.nodes()[0].shards.len(), 2, "{address}");
        assert_eq!(status.topology().ranges.find(b"z").start, b"m", "{address}");
    }
}

#[test]
fn builder_sets_the_time_limit_of_calls() {
    let hasty = ClientOptions { timeout: Duration::ZERO, ..Default::default() };
    for builder in [DatabaseBuilder::new().timeout(Duration::ZERO), hasty.into()] {
        let put = builder.open_blocking("mem:").unwrap().put("key", "value");
        assert!(matches!(put, Err(ClientError::Deadline { after: Duration::ZERO, .. })), "{put:?}");
    }
}

#[test]
fn builder_connects_with_its_options_and_status_names_a_stopped_node() {
    run(async {
        let mut cluster = Cluster::start(options()).unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        let cluster_id = client.topology().await.unwrap().cluster_id;
        let address = format!("palisade://{}", cluster.addresses()[0]);
        let refusal = async |builder: DatabaseBuilder| match builder.open(&address).await {
            Err(Error::Client(ClientError::Refused(refusal))) => refusal,
            other => panic!("the connection is not refused: {other:?}"),
        };
        let other_cluster = DatabaseBuilder::new().cluster_id(cluster_id ^ 1);
        assert_eq!(refusal(other_cluster).await, Refusal::OtherCluster { cluster_id });
        let key = format!("palisade-client-key-{}", "07".repeat(32)).parse().unwrap();
        assert_eq!(refusal(DatabaseBuilder::new().key(key)).await, Refusal::NoProof);

        cluster.kill(2).unwrap();
        let status = client.cluster_status().await.unwrap();
        assert_eq!(status.unreachable_nodes().collect::<Vec<_>>(), [NodeId(2)]);
        assert_eq!((status.nodes().len(), status.topology().nodes.len()), (2, 3));
    });
}
