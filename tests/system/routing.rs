//! Clients with an outdated range map, and calls over many ranges.

use std::{
    io::{Read, Write},
    net::TcpStream,
    time::{Duration, Instant},
};

use bytes::BytesMut;
use palisade_client::{Client, ClientError, ClientOptions, Commit, Expected, Rejection};
use palisade_cluster::{Cluster, ClusterOptions, ModeConfig};
use palisade_map::{Change, MAP_PAGE_BYTES, Parent, RangeMap};
use palisade_wire::{
    ClientHello, Encode, Frame, FrameDecoder, FrameKind, Operation, Refusal, Request, ShardId,
    decode_exact, write_frame,
};

use crate::support::{PATIENCE, options, pause, run};

/// Splits the only range at `m`, or merges its halves.
async fn split_or_merge(admin: &Client) {
    let fetch = async || admin.internal().fetch_topology().await.unwrap().ranges;
    let change = |map: &RangeMap| {
        let ends = [b"a", b"z"].map(|key| map.find(key));
        let ranges = ends.map(|it| Parent { range: it.range, version: it.version });
        let (Parent { range, version }, shard) = (ranges[0], ShardId(0));
        if ranges[0] != ranges[1] {
            return Change::Merge { ranges, shard };
        }
        Change::Split { range, version, key: b"m".into(), shards: [shard; 2], is_chosen: false }
    };
    let (mut map, start) = (fetch().await, Instant::now());
    let before = map.ranges().len();
    while map.ranges().len() == before {
        // It is refused while a plan is in progress.
        let asked = admin.internal().change_ranges(&change(&map)).await;
        assert!(start.elapsed() < PATIENCE, "{asked:?}: {map:?}");
        pause(Duration::from_millis(20)).await;
        map = fetch().await;
    }
}

async fn with_one_range(nodes: u16) -> (Cluster, Client) {
    let options = ClusterOptions { nodes, shards: 1, split_keys: Some(Vec::new()), ..options() };
    let mut cluster = Cluster::start(options).unwrap();
    let admin = cluster.wait_until_serving().await.unwrap();
    (cluster, admin)
}

#[test]
fn calls_go_on_across_splits_and_merges() {
    run(async {
        let (mut cluster, admin) = with_one_range(3).await;
        let client = cluster.wait_until_serving().await.unwrap();
        let both = |value: &'static str| Commit::new().put("a", value).put("z", value);
        let mut watch = client.watch(..).await.unwrap();
        client.commit(both("1")).await.unwrap();
        let mut scan = client.scan(..).backward().page_rows(1);
        assert_eq!(scan.next_page().await.unwrap().unwrap()[0].key, "z");
        let mut reader = client.begin();
        reader.get("b").await.unwrap();

        split_or_merge(&admin).await;
        client.commit(both("2").expect("a", Expected::Value("1".into()))).await.unwrap();
        assert_eq!(reader.get("b").await, Err(ClientError::Aborted));
        split_or_merge(&admin).await;
        client.commit(both("3")).await.unwrap();
        assert_eq!(scan.all().await.unwrap()[0].value, "1");
        let mut events = Vec::new();
        while events.len() < 6 {
            events.extend(watch.next_changes().await.unwrap());
        }
        let commits = events.chunk_by(|one, next| one.commit_ts == next.commit_ts);
        assert!(commits.map(<[_]>::len).eq([2; 3]), "{events:?}");
        drop(watch);

        let restore = client.prepare_restore().await.unwrap();
        split_or_merge(&admin).await;
        restore.begin().await.unwrap();
        for key in ["a", "z"] {
            assert_eq!(admin.get(key).await, Err(ClientError::Rejected(Rejection::Restoring)));
        }
        split_or_merge(&admin).await;
        restore.end().await.unwrap();
        assert_eq!(admin.scan(..).all().await.unwrap().len(), 2);
    });
}

/// Sends a message, and returns the answer. `None` if the node closes the connection.
fn exchange(stream: &mut TcpStream, kind: FrameKind, message: &impl Encode) -> Option<Frame> {
    let (mut out, mut decoder) = (BytesMut::new(), FrameDecoder::default());
    write_frame(&mut out, kind, |out| message.encode(out));
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    stream.write_all(&out).unwrap();
    let mut buffer = [0; 1024];
    while let read @ 1.. = stream.read(&mut buffer).unwrap() {
        decoder.buffer().extend_from_slice(&buffer[..read]);
        if let Some(frame) = decoder.next_frame().unwrap() {
            return Some(frame);
        }
    }
    None
}

#[test]
fn client_of_version_19_is_served_until_a_range_retires() {
    run(async {
        let (cluster, admin) = with_one_range(1).await;
        let connect = || {
            let mut stream = TcpStream::connect(cluster.addresses()[0]).unwrap();
            let hello = ClientHello { cluster_id: None, key: None, nonce: [0; _] };
            (exchange(&mut stream, FrameKind::ClientHello, &hello).unwrap(), stream)
        };
        let first_map = admin.internal().topology().await.unwrap().ranges.without_layout();
        let first_map = first_map.unwrap().to_bytes();
        admin.internal().change_ranges(&Change::SetAutomatic(false)).await.unwrap();
        let ((_, mut stream), request) = (connect(), Request::new(1, Operation::RangeMap));
        let answer = exchange(&mut stream, FrameKind::Request, &request).unwrap().payload;
        assert!(answer.windows(first_map.len()).any(|bytes| bytes == first_map));

        split_or_merge(&admin).await;
        assert!(exchange(&mut stream, FrameKind::Request, &request).is_none());
        let refusal = decode_exact(connect().0.payload);
        assert_eq!(refusal, Ok(Refusal::OtherVersion { theirs: 20, ours: 19 }));
    });
}

#[test]
fn commits_scans_and_watches_cover_1024_ranges() {
    run(async {
        let keys: Vec<_> = (0..1024).map(|number| format!("{number:04}")).collect();
        let split_keys = Some(keys[1..].to_vec());
        let options = ClusterOptions { nodes: 1, shards: 2, split_keys, ..options() };
        let mut cluster = Cluster::start(options).unwrap();
        let client = cluster.wait_until_serving().await.unwrap().with_timeout(PATIENCE);
        let mut watch = client.watch(..).await.unwrap();
        assert_eq!(client.topology().await.unwrap().ranges.find(b"0007").start, b"0007");
        let all = keys.iter().fold(Commit::new(), |all, key| all.put(key.clone(), "value"));
        client.commit(all).await.unwrap();
        assert_eq!(watch.next_changes().await.unwrap().len(), keys.len());

        cluster.kill(0).unwrap();
        cluster.start_node(0).unwrap();
        let rows = client.scan(..).backward().all().await.unwrap();
        assert!(rows.iter().rev().map(|row| &row.key).eq(&keys));
        client.commit(Commit::new().clear_span(..).put("last", "value")).await.unwrap();
        assert_eq!(client.scan(..).all().await.unwrap().len(), 1);
    });
}

#[test]
fn new_client_loads_a_map_of_several_pages() {
    run(async {
        let options = ClusterOptions { nodes: 1, shards: 1, ranges_per_mode: 6000, ..options() };
        let cluster = Cluster::start(options).unwrap();
        let options = ClientOptions { timeout: PATIENCE, ..ClientOptions::default() };
        let client = Client::connect(&cluster.addresses(), options).await.unwrap();
        let map = client.topology().await.unwrap().ranges;
        assert_eq!(map.ranges().len(), 12_001);
        assert!(map.to_bytes().len() > MAP_PAGE_BYTES);
    });
}

#[test]
#[ignore = "nightly"]
fn cold_start_elects_the_leaders_of_ten_thousand_ranges() {
    run(async {
        let options = ClusterOptions { mode: ModeConfig::Raft, ranges_per_mode: 5000, ..options() };
        let mut cluster = Cluster::start(options).unwrap();
        let client = cluster.wait_until_serving().await.unwrap().with_timeout(PATIENCE);
        client.put("user/42", "Ada").await.unwrap();
        assert_eq!(client.scan(..).all().await.unwrap().len(), 1);
    });
}
