//! The backends of the log, as the kernel sees them.

use std::{
    fs,
    path::{Path, PathBuf},
};

use palisade::{Backend, BlockingClient, DatabaseBuilder, StorageOptions};
use palisade_cluster::{Cluster, ClusterOptions, LogBackend, LogConfig};

use crate::support::{LOG, PATIENCE, options, run};

/// Returns the segments in a directory that a process has mapped as shared and writable.
fn mapped_segments(process: &str, dir: &Path) -> Vec<PathBuf> {
    let dir = dir.canonicalize().unwrap();
    let mut segments = Vec::new();
    for line in fs::read_to_string(format!("/proc/{process}/maps")).unwrap().lines() {
        if let [_, "rw-s", _, _, _, path] = line.split_whitespace().collect::<Vec<_>>()[..]
            && Path::new(path).starts_with(&dir)
            && path.ends_with(".seg")
        {
            segments.push(path.into());
        }
    }
    segments
}

/// Returns the segments that a node has mapped as shared and writable.
pub(crate) fn writable_mappings(cluster: &mut Cluster, node: u16) -> Vec<PathBuf> {
    let process = cluster.process_id(node).unwrap().as_raw_nonzero().to_string();
    mapped_segments(&process, cluster.dir())
}

/// Returns true if one of the files holds the text.
fn any_holds(files: &[PathBuf], text: &str) -> bool {
    files.iter().any(|file| String::from_utf8_lossy(&fs::read(file).unwrap()).contains(text))
}

#[test]
fn node_appends_to_a_mapping_of_its_active_segment_by_default() {
    run(async {
        let log = LogConfig { backend: LogConfig::default().backend, ..LOG };
        let alone = ClusterOptions { nodes: 1, shards: 1, log, ..options() };
        let mut cluster = Cluster::start(alone).unwrap();
        let db = cluster.wait_until_serving().await.unwrap().with_timeout(PATIENCE);
        db.put("first", "the value of a mapped log").await.unwrap();
        assert!(any_holds(&writable_mappings(&mut cluster, 0), "the value of a mapped log"));

        cluster.kill(0).unwrap();
        cluster.change_config(0, |config| config.log.backend = LogBackend::Direct);
        cluster.start_node(0).unwrap();
        let db = cluster.wait_until_serving().await.unwrap().with_timeout(PATIENCE);
        db.put("second", "the value of a direct log").await.unwrap();
        assert_eq!(writable_mappings(&mut cluster, 0), [] as [PathBuf; 0]);

        cluster.kill(0).unwrap();
        cluster.change_config(0, |config| config.log.backend = LogBackend::Mapped);
        cluster.start_node(0).unwrap();
        let db = cluster.wait_until_serving().await.unwrap().with_timeout(PATIENCE);
        assert_eq!(db.get("first").await.unwrap().unwrap().value, "the value of a mapped log");
        assert_eq!(db.get("second").await.unwrap().unwrap().value, "the value of a direct log");
    });
}

#[test]
fn embedded_database_maps_its_log_only_on_request() {
    let dir = tempfile::tempdir().unwrap();
    let db = palisade::open_blocking(&format!("file:{}", dir.path().display())).unwrap();
    db.put("first", "the value of a direct log").unwrap();
    assert_eq!(mapped_segments("self", dir.path()), [] as [PathBuf; 0]);
    drop(db);

    let storage = StorageOptions { log_backend: Backend::Mapped, ..Default::default() };
    let db = DatabaseBuilder::new().storage(storage).open_directory(dir.path()).unwrap();
    let db = BlockingClient::from(db);
    db.put("second", "the value of a mapped log").unwrap();
    assert!(any_holds(&mapped_segments("self", dir.path()), "the value of a mapped log"));
    assert_eq!(db.get("first").unwrap().unwrap().value, "the value of a direct log");
}
