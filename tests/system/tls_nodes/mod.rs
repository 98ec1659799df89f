//! TLS at the ports of nodes.

mod openssl;
mod peer;

use std::{
    fs,
    io::{Read, Write},
    net::{TcpListener, TcpStream},
    thread,
    time::{Duration, Instant, SystemTime},
};

use bytes::BytesMut;
use palisade_cluster::{Cluster, ClusterOptions, TlsMode};
use palisade_server::ExecutorConfig;
use palisade_tls::{
    Authority, CertificateFault, Identity, Issued, NO_TLS_ANSWER, Opening, Pem, Session, TlsError,
    Validity,
};
use palisade_wire::{FrameKind, LoginRefusal, Refusal};

use self::peer::{End, Peer, client_session, frame, hello};
use crate::support::{PATIENCE, run, secure};

const HOST: &str = "127.0.0.1";

/// Returns two nodes that do not run yet. The tests start node 0, and act as node 1.
fn prepare(mode: TlsMode) -> Cluster {
    let options = ClusterOptions { nodes: 2, shards: 1, tls: Some(mode), ..secure::options() };
    Cluster::prepare(options).unwrap()
}

fn start_first_node() -> Cluster {
    let mut cluster = prepare(TlsMode::Required);
    cluster.start_node(0).unwrap();
    wait_for_log(&cluster, "cannot connect to n1");
    cluster
}

fn wait_for_log(cluster: &Cluster, words: &str) {
    let deadline = Instant::now() + PATIENCE;
    while !fs::read_to_string(cluster.log_path(0)).unwrap().contains(words) {
        assert!(Instant::now() < deadline, "no {words:?} in {}", cluster.last_words(0));
        thread::sleep(Duration::from_millis(10));
    }
}

fn node_certificate(authority: &Authority, host: &str) -> Issued {
    authority.issue_node(&[host], Validity::days(1)).unwrap()
}

#[test]
fn nodes_on_all_executors_replicate_and_keep_time_over_tls() {
    run(async {
        let mut cluster =
            Cluster::prepare(ClusterOptions { shards: 1, ..secure::options() }).unwrap();
        let executors = [ExecutorConfig::Ring, ExecutorConfig::Glommio, ExecutorConfig::Epoll];
        for (node, executor) in (0..).zip(executors) {
            if executor.probe(1).is_ok() {
                cluster.change_config(node, |config| config.executor = executor);
            }
            cluster.start_node(node).unwrap();
        }
        // This includes the clock of each node.
        let client = cluster.wait_until_serving().await.unwrap();
        let value = Vec::from_iter(0..251).repeat(3_000);
        // The lowest and the highest range have different modes, and a chain needs every node.
        for key in [vec![0], vec![255]] {
            client.put(key.clone(), value.clone()).await.unwrap();
            assert!(client.get(key).await.unwrap().unwrap().value == value);
        }
        for node in 0..3 {
            let log = fs::read_to_string(cluster.log_path(node)).unwrap();
            assert!(!log.contains(&TlsError::Broken.to_string()), "{log}");
        }
    });
}

#[test]
fn peer_with_the_secret_is_refused_without_the_certificate_of_its_node() {
    let cluster = start_first_node();
    let ca = cluster.certificates().authority();
    let foreign = Authority::create("foreign", Validity::days(1)).unwrap();
    let not_after = SystemTime::now() - Duration::from_secs(60);
    let expired = ca.issue_node(&[HOST], Validity { not_after, ..Validity::days(0) }).unwrap();
    let user = ca.issue_user(HOST, Validity::days(1)).unwrap();
    let mut long = node_certificate(ca, HOST);
    long.certificate_pem += &foreign.certificate_pem().repeat(5);
    let alert = |fault| End::Tls(TlsError::OwnCertificate(fault));
    for (own, end, logged) in [
        (expired, alert(CertificateFault::OutsideValidity), "has expired"),
        (node_certificate(&foreign, HOST), alert(CertificateFault::ForeignAuthority), "trusted"),
        (long, alert(CertificateFault::Unusable), "four intermediates"),
        (user, alert(CertificateFault::WrongPurpose), "wrong purpose"),
        (node_certificate(ca, "db-9"), End::Refused(LoginRefusal::NotANode.into()), "the host"),
    ] {
        assert_eq!(Peer::log_in(&cluster, &own).err(), Some(end));
        wait_for_log(&cluster, logged);
    }
    Peer::log_in(&cluster, &node_certificate(ca, HOST)).unwrap();

    let (mut plain, mut answer) =
        (TcpStream::connect(cluster.peer_address(0)).unwrap(), Vec::new());
    plain.write_all(&frame(FrameKind::PeerHello, &hello(&cluster).0)).unwrap();
    plain.read_to_end(&mut answer).unwrap();
    assert_eq!(answer, frame(FrameKind::Refusal, &Refusal::from(LoginRefusal::TlsNeeded)));
}

/// Answers the next connection as a node without TLS. Returns how the connection began.
fn answer_without_tls(listener: &TcpListener) -> Option<Opening> {
    let (mut socket, mut first) = (listener.accept().unwrap().0, [0; 6]);
    socket.read_exact(&mut first).and_then(|()| socket.write_all(NO_TLS_ANSWER)).unwrap();
    // The node ends the connection, perhaps with a reset.
    let _ = socket.read_to_end(&mut Vec::new());
    Opening::of(&first)
}

#[test]
fn node_dials_without_tls_only_if_that_is_optional_and_the_peer_speaks_none() {
    for (mode, after_no_tls) in
        [(TlsMode::Required, Opening::Tls), (TlsMode::Optional, Opening::Plain)]
    {
        for is_discovering in [true, false] {
            let mut cluster = prepare(mode);
            let (files, address) = (cluster.certificates(), cluster.peer_address(1));
            let wrong = node_certificate(files.authority(), "db-9");
            let [chain, key] = [wrong.certificate_pem, wrong.key_pem].map(Pem::bytes);
            let (wrong, _) =
                Identity::load(&Pem::file(files.ca_file()), (&chain, &key), "db-9").unwrap();
            let early = is_discovering.then(|| TcpListener::bind(address).unwrap());
            cluster.start_node(0).unwrap();
            let listener = early.unwrap_or_else(|| {
                wait_for_log(&cluster, "cannot connect to n1");
                TcpListener::bind(address).unwrap()
            });

            let session = Session::accept(wrong.peer_port()).unwrap();
            let end = Peer::start_tls(listener.accept().unwrap().0, session).err();
            assert_eq!(end, Some(End::Tls(TlsError::OwnCertificate(CertificateFault::WrongName))));
            let openings = [(); 2].map(|()| answer_without_tls(&listener).unwrap());
            assert_eq!(openings, [Opening::Tls, after_no_tls], "{mode:?}, {is_discovering}");
            wait_for_log(&cluster, "the other side's certificate is not valid for the host");
        }
    }
}

#[test]
fn bad_replacement_changes_nothing_and_a_good_one_ends_links_quietly() {
    let mut cluster = start_first_node();
    let (files, next) =
        (cluster.certificates(), Authority::create("next", Validity::days(9)).unwrap());
    files.install(0, &node_certificate(&next, HOST)).unwrap();
    wait_for_log(&cluster, "The node keeps its certificate");
    let mut open = Peer::log_in(&cluster, &node_certificate(files.authority(), HOST)).unwrap();

    files.trust(&[&next]).unwrap();
    assert_eq!(open.receive(), Err(End::Closed));
    assert!(open.session.has_ended(), "the node sends close_notify");
    wait_for_log(&cluster, "expires at");

    let mut open = Peer::log_in(&cluster, &node_certificate(&next, HOST)).unwrap();
    files.install(0, &node_certificate(&next, HOST)).unwrap();
    assert_eq!(open.receive(), Err(End::Closed));
    assert!(!fs::read_to_string(cluster.log_path(0)).unwrap().contains("closed the peer port"));

    fs::write(files.key_file(1), "").unwrap();
    cluster.start_node(1).unwrap();
    assert!(!cluster.wait_until_ended(1).unwrap());
    assert!(cluster.last_words(1).contains("node-1.key\" has no usable private key"));
}

#[test]
fn tunnel_relays_only_tls_and_only_to_a_node() {
    let mut cluster = start_first_node();
    let refused = Peer::tunnel(&cluster, b"GET / HTTP/1.1\r\n").receive();
    assert_eq!(refused, Err(End::Refused(LoginRefusal::TlsNeeded.into())));

    let (mut inner, mut first_bytes) = (client_session(&cluster), BytesMut::new());
    inner.flush(&mut first_bytes);
    let other_service = TcpListener::bind(cluster.addresses()[1]).unwrap();
    let mut outer = Peer::tunnel(&cluster, &first_bytes);
    answer_without_tls(&other_service);
    assert_eq!(outer.receive(), Err(End::Closed));
    other_service.set_nonblocking(true).unwrap();
    assert!(other_service.accept().is_err());
    drop(other_service);

    cluster.start_node(1).unwrap();
    run(async { drop(cluster.wait_until_serving().await.unwrap()) });
    let mut outer = Peer::tunnel(&cluster, &first_bytes);
    while inner.is_handshaking() {
        outer.read().unwrap();
        inner.receive(&outer.decoder.buffer().split(), &mut BytesMut::new()).unwrap();
    }
    assert_ne!(inner.chain(), outer.session.chain());
}
