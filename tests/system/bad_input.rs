//! Wrong usage of the program ends with a clear error and exit status 2. Garbage on a port closes
//! the connection. Neither loses data.

use std::{
    fs,
    io::{Read, Write},
    net::{Shutdown, SocketAddr, TcpListener, TcpStream},
    path::Path,
    process::{Command, Output, Stdio},
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use palisade_client::{Mode, NodeId, PeerAddress, Timestamp};
use palisade_cluster::{Cluster, ClusterOptions};
use palisade_map::{MapUpdate, RangeDescriptor, Topology};
use palisade_replication::{Entry, EntryKind, Heartbeat, Revocation, Revoked, SnapshotPart, raft};
use palisade_shard::{Growth, Hello, Intake, PeerBody, PeerMessage, SnapshotMessage};
use palisade_wire::{
    ClientHello, Encode, FrameKind, MAX_PIECE_BYTES, Offer, Operation, PeerHello, ReadKind,
    Request, ScanRequest, ShardId,
    program::{Definition, Program, ProgramScan, Step, Truth},
    write_frame,
};

use crate::support::{BOTH_MODES, eventually, keys, options, pause, run};

fn palisade(arguments: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_palisade"))
        .args(arguments)
        .stdin(Stdio::null())
        .output()
        .unwrap()
}

fn refused(arguments: &[&str], expected: &str) {
    let output = palisade(arguments);
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(2), "{arguments:?}: {stderr}");
    assert!(stderr.contains(expected), "{arguments:?} should name {expected:?}: {stderr}");
}

fn start(config: &Path, expected: &str) {
    refused(&["start", "--config", config.to_str().unwrap()], expected);
}

fn config(dir: &Path, port: u16) -> String {
    let data_dir = dir.join("data");
    format!(
        "cluster_id = 5\nnode = 0\ndata_dir = {data_dir:?}\nshards = 1\n\
         [log]\nsegment_bytes = 8388608\nlimit_bytes = 67108864\n\
         [[nodes]]\nnode = 0\nhost = \"127.0.0.1\"\nclient_port = {port}\npeer_port = {}\n",
        port + 1
    )
}

#[test]
fn cli_error_names_invalid_argument() {
    refused(&["compare", "--no-such-flag"], "--no-such-flag");
    refused(&["compare", "--kill", "7"], "node 7");
    refused(&["bench", "--mode", "paxos"], "paxos");
    refused(&["bench", "--value-bytes", "90000000"], "16777216");
    refused(&["bench", "--auto-split", "--mode", "mixed"], "raft or chain");
    refused(&["bench", "--presplit", "2"], "needs --connect");
    refused(&["bench", "--clients", "0"], "0");
    refused(&["nonsense"], "nonsense");
    refused(&[], "Usage");
}

#[test]
fn config_error_names_unreadable_file_or_invalid_field() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("node.toml");
    start(&path, "cannot read the config file");
    fs::write(&path, "cluster_id = \"x\"").unwrap();
    start(&path, "is not valid");
    let good = config(dir.path(), 9);
    fs::write(&path, good.replace("shards = 1", "shards = 1\nshard = 2")).unwrap();
    start(&path, "shard");
    fs::write(&path, good.replace("node = 0\ndata", "node = 3\ndata")).unwrap();
    start(&path, "node 3");
    fs::write(&path, good.replace("[[nodes]]\nnode = 0", "[[nodes]]\nnode = 0\nhots = 1")).unwrap();
    start(&path, "hots");
}

#[test]
fn startup_error_names_port_in_use() {
    let dir = tempfile::tempdir().unwrap();
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = taken.local_addr().unwrap().port();
    let path = dir.path().join("node.toml");
    fs::write(&path, config(dir.path(), port)).unwrap();
    start(&path, &port.to_string());
}

#[test]
fn startup_refuses_locked_or_foreign_data_directory() {
    run(async {
        let mut cluster = Cluster::start(options()).unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        client.put("key", "value").await.unwrap();
        // A second process for the same node.
        start(&cluster.config_path(1), "in use by another process");
        cluster.stop(1).unwrap();
        let text = fs::read_to_string(cluster.config_path(1)).unwrap();
        let foreign = cluster.dir().join("foreign.toml");
        let line = text.lines().find(|line| line.starts_with("cluster_id")).unwrap();
        fs::write(&foreign, text.replace(line, "cluster_id = 99")).unwrap();
        start(&foreign, "but is opened for node 1 of cluster 99");
        cluster.start_node(1).unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        assert_eq!(client.get("key").await.unwrap().unwrap().value, "value");
    });
}

fn is_closed_after(address: SocketAddr, bytes: &[u8]) -> bool {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
    // The node may close the connection before everything is written.
    let _ = stream.write_all(bytes);
    let mut answer = [0; 4096];
    loop {
        match stream.read(&mut answer) {
            Ok(0) => return true,
            Ok(_) => {}
            Err(error) => return error.kind() == std::io::ErrorKind::ConnectionReset,
        }
    }
}

#[test]
fn connection_with_invalid_bytes_is_closed_without_data_loss() {
    run(async {
        let mut cluster = Cluster::start(options()).unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        client.put("key", "value").await.unwrap();
        let mut hello = BytesMut::new();
        let message = ClientHello { cluster_id: None, key: None, nonce: [0; 32] };
        frame(&mut hello, FrameKind::ClientHello, &message);
        let mut garbage: Vec<Vec<u8>> = vec![
            b"GET / HTTP/1.1\r\nHost: palisade\r\n\r\n".to_vec(),
            vec![0xFF; 100_000],
            vec![0; 64],
            // A frame with a length over the limit.
            [vec![0; 4], vec![0xFF; 4], vec![1, 1, 0, 0]].concat(),
            // A valid hello, then garbage. A hello for another cluster is added below.
            [hello.to_vec(), vec![7; 5_000]].concat(),
        ];
        let mut foreign = BytesMut::new();
        let message = ClientHello { cluster_id: Some(1), key: None, nonce: [0; 32] };
        frame(&mut foreign, FrameKind::ClientHello, &message);
        garbage.push(foreign.to_vec());
        for bytes in &garbage {
            let ports = [cluster.addresses()[0], cluster.peer_address(0)];
            for address in ports {
                assert!(is_closed_after(address, bytes), "{address} keeps {} bytes", bytes.len());
            }
        }
        assert_eq!(client.get("key").await.unwrap().unwrap().value, "value");
        client.put("key", "other").await.unwrap();
        assert_eq!(client.get("key").await.unwrap().unwrap().value, "other");
    });
}

#[test]
fn malformed_program_closes_only_its_connection() {
    run(async {
        let alone = ClusterOptions { nodes: 1, shards: 1, ..options() };
        let mut cluster = Cluster::start(alone).unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        let at_ts = client.put("key", "value").await.unwrap().commit_ts;
        let range = client.topology().await.unwrap().ranges.find(b"key").range;
        let (begin, end) = ("key".into(), Some("kez".into()));
        let scan = ScanRequest { range, begin, end, backward: false, max_rows: 9, after_ts: None };
        let filter = vec![Step::Push(Truth::False), Step::Not];
        let program = Program::new(Definition { filter, ..Definition::default() }).unwrap();
        let scan = Box::new(ProgramScan { scan, program });
        let mut request = BytesMut::new();
        Request::new(1, Operation::RunProgram { scan, kind: ReadKind::AsOf(at_ts) })
            .encode(&mut request);
        let frames_of = |request: &[u8]| {
            let mut frames = BytesMut::new();
            let hello = ClientHello { cluster_id: None, key: None, nonce: [0; 32] };
            frame(&mut frames, FrameKind::ClientHello, &hello);
            write_frame(&mut frames, FrameKind::Request, |out| out.extend_from_slice(request));
            frames
        };
        let mut stream = TcpStream::connect(cluster.addresses()[0]).unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        stream.write_all(&frames_of(&request)).unwrap();
        let mut received = Vec::new();
        while !received.ends_with(b"key\x05\0\0\0value") {
            received.push(0);
            stream.read_exact(received.last_chunk_mut::<1>().unwrap()).unwrap();
        }
        // `Not` becomes `And`, which lacks an operand.
        let steps = request.windows(4).rposition(|bytes| bytes == [2, 0, 0, 5]).unwrap();
        request[steps + 3] = 6;
        assert!(is_closed_after(cluster.addresses()[0], &frames_of(&request)));
        assert_eq!(client.get("key").await.unwrap().unwrap().value, "value");
    });
}

/// A connection that has ended no longer counts against the limit, so it must hold no memory.
#[test]
fn answers_are_dropped_with_their_connection() {
    const GETS: usize = 48;
    run(async {
        let alone = ClusterOptions { nodes: 1, shards: 1, ..options() };
        let mut cluster = Cluster::start(alone).unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        client.put("key", vec![7; MAX_PIECE_BYTES]).await.unwrap();
        let range = client.topology().await.unwrap().ranges.find(b"key").range;
        let mut requests = BytesMut::new();
        let hello = ClientHello { cluster_id: None, key: None, nonce: [0; 32] };
        frame(&mut requests, FrameKind::ClientHello, &hello);
        for id in 0..GETS {
            let get = Operation::Get { range, key: "key".into(), kind: ReadKind::Latest };
            frame(&mut requests, FrameKind::Request, &Request::new(id as u64, get));
        }
        // These gets are answered after what the node has received before.
        let wait_for_node = async || {
            for _ in 0..GETS {
                client.get("key").await.unwrap();
            }
        };
        let mut stream = TcpStream::connect(cluster.addresses()[0]).unwrap();
        stream.write_all(&requests).unwrap();
        stream.read_exact(&mut [0; 1_000]).unwrap();
        wait_for_node().await;
        stream.shutdown(Shutdown::Write).unwrap();
        wait_for_node().await;
        let mut received = Vec::new();
        // The node may reset the connection.
        let _ = stream.read_to_end(&mut received);
        let answers = received.len() / MAX_PIECE_BYTES;
        assert!(answers < GETS - 2, "{answers} answers were sent after the end of the connection");
    });
}

/// Writes a frame with a message as its payload.
fn frame(out: &mut BytesMut, kind: FrameKind, message: &impl Encode) {
    write_frame(out, kind, |out| message.encode(out));
}

/// Returns messages that no correct peer sends, about the ranges that a shard replicates.
fn hostile_bodies(topology: &Topology, at: PeerAddress) -> Vec<PeerBody> {
    let of_mode = |mode| {
        let mut ranges = topology.ranges.ranges()[1..].iter();
        let found = ranges.find(|range| range.mode == mode && range.members.contains(&at));
        found.expect("a shard has ranges of both modes").clone()
    };
    let (raft, chain) = (of_mode(Mode::Raft), of_mode(Mode::Chain));
    let part = |index, part, payload: &[u8]| SnapshotPart {
        index,
        term: 1 << 40,
        part,
        last: true,
        payload: Bytes::copy_from_slice(payload),
    };
    let snapshot = |range: &RangeDescriptor, part| PeerBody::Snapshot {
        range: range.range,
        message: SnapshotMessage::Part { stream: 1, part },
    };
    let append = |entries| PeerBody::Raft {
        range: raft.range,
        message: raft::Message {
            term: 1 << 40,
            body: raft::Body::Append {
                previous_index: 0,
                previous_term: 0,
                commit_index: u64::MAX,
                round: 0,
                entries,
            },
        },
    };
    let entry = |index, bytes| Entry {
        index,
        term: 1,
        kind: EntryKind::Command,
        payload: vec![0; bytes].into(),
    };
    let heartbeat = |echo_us, revocations| {
        let revocation = Revocation { range: raft.range, term: 1, what: Revoked::Leadership };
        PeerBody::Hello(Box::new(Hello {
            shape_checksum: 0,
            incarnation: 1,
            registered: 0,
            is_admitted: true,
            leaderships: 0,
            ranges_version: u64::MAX,
            marks: None,
            policy: None,
            intake: Intake { growth: Growth::Refused, ..Intake::ALL },
            heartbeat: Heartbeat {
                sent_us: u64::MAX,
                promise_us: u64::MAX,
                to_session: 1,
                echo_us,
                taken_in: u64::MAX,
                confirmed: u64::MAX,
                revocations: vec![revocation; revocations],
                ..Heartbeat::default()
            },
        }))
    };
    let ranges = |change: fn(&mut RangeDescriptor)| {
        let mut range = chain.clone();
        change(&mut range);
        PeerBody::Ranges(MapUpdate::to_bytes(&[MapUpdate::Range(range)]))
    };
    vec![
        snapshot(&chain, part(1 << 40, 0, b"")),
        snapshot(&raft, part(1 << 40, 0, b"no members")),
        snapshot(&raft, part(u64::MAX, 0, b"")),
        append(vec![entry(u64::MAX, 1)]),
        append(vec![entry(1, 3 << 20)]),
        heartbeat(u64::MAX, 0),
        heartbeat(0, 5_000),
        ranges(|range| range.members.clear()),
        ranges(|range| range.epoch = u64::MAX),
        ranges(|range| (range.start, range.epoch) = (vec![0xFF; 9], 7)),
        PeerBody::Ranges(Bytes::from_static(b"\xFF\xFF\xFF")),
    ]
}

#[test]
fn hostile_peer_messages_do_not_stop_a_node() {
    run(async {
        let options = ClusterOptions { shards: 1, ..options() };
        let mut cluster = Cluster::start(options).unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        let topology = client.internal().topology().await.unwrap();
        let at = |node| PeerAddress { node: NodeId(node), shard: ShardId(0) };
        for (number, body) in hostile_bodies(&topology, at(0)).into_iter().enumerate() {
            let mut bytes = BytesMut::new();
            let hello = PeerHello {
                cluster_id: topology.cluster_id,
                from: at(1),
                to: at(0),
                key: None,
                nonce: Offer::NEWEST.in_nonce([0; 32]),
            };
            frame(&mut bytes, FrameKind::PeerHello, &hello);
            frame(
                &mut bytes,
                FrameKind::Peer,
                &PeerMessage { session: 1, sent_ts: Timestamp::ZERO, versions: None, body },
            );
            let mut stream = TcpStream::connect(cluster.peer_address(0)).unwrap();
            // The node may close the connection before everything is written.
            let _ = stream.write_all(&bytes);
            pause(Duration::from_millis(200)).await;
            for mode in BOTH_MODES {
                let keys = keys(&client, mode).await;
                for key in 0..u32::try_from(keys.ranges()).unwrap() {
                    let written = client.put(keys.key(key), "value").await;
                    let words = cluster.last_words(0);
                    assert!(written.is_ok(), "message {number}, {mode}: {written:?}, {words}");
                }
            }
            eventually(async || {
                cluster.check_running().unwrap_or_else(|error| panic!("message {number}: {error}"));
                let status = client.status().await.unwrap();
                match status.iter().filter(|node| !node.shards.is_empty()).count() {
                    3 => Ok(()),
                    _ => Err(format!("message {number}: {}", cluster.last_words(0))),
                }
            })
            .await;
        }
    });
}
