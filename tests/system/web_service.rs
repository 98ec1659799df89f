//! The web service of the examples, on a cluster that loses a node under load.

#[path = "../../crates/palisade/examples/web_service.rs"]
#[allow(dead_code, reason = "its main function is not called here")]
mod example;

use std::{net::SocketAddr, time::Duration};

use palisade_cluster::Cluster;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    time::{Instant, sleep},
};

use crate::support::{options, run};

/// Sends a request without a body. Returns the status and the body of the response.
async fn request(at: SocketAddr, method: &str) -> (u16, String) {
    let mut stream = TcpStream::connect(at).await.unwrap();
    let head = format!("{method} /visits/home HTTP/1.1\r\nHost: here\r\nConnection: close\r\n");
    stream.write_all(format!("{head}Content-Length: 0\r\n\r\n").as_bytes()).await.unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).await.unwrap();
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    (head.split(' ').nth(1).unwrap().parse().unwrap(), body.to_owned())
}

/// Counts visits until `end`, and at least 20. Returns how many were counted, and how many may have
/// been.
async fn visit_until(at: SocketAddr, end: Instant) -> (u64, u64) {
    let (mut counted, mut unknown) = (0, 0);
    while Instant::now() < end || counted < 20 {
        assert!(Instant::now() < end + Duration::from_secs(120), "the service counts nothing");
        match request(at, "POST").await {
            (200, _) => counted += 1,
            (504, _) => unknown += 1,
            (503, _) => {}
            other => panic!("unexpected response: {other:?}"),
        }
    }
    (counted, unknown)
}

#[test]
fn web_service_loses_no_visit_when_a_node_is_killed() {
    run(async {
        let mut cluster = Cluster::start(options()).unwrap();
        drop(cluster.wait_until_serving().await.unwrap());
        let nodes: Vec<_> = cluster.addresses().iter().map(ToString::to_string).collect();
        let db = palisade::open(&format!("palisade://{}", nodes.join(","))).await.unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let at = listener.local_addr().unwrap();
        let service = example::service(&db).await.unwrap();
        let serving = tokio::spawn(async { axum::serve(listener, service).await });

        let end = Instant::now() + Duration::from_secs(4);
        let visitors: Vec<_> = (0..8).map(|_| tokio::spawn(visit_until(at, end))).collect();
        for node in 0..2 {
            sleep(Duration::from_secs(1)).await;
            cluster.kill(node).unwrap();
            sleep(Duration::from_millis(500)).await;
            cluster.start_node(node).unwrap();
        }
        let (mut counted, mut unknown) = (0, 0);
        for visitor in visitors {
            let (own_counted, own_unknown) = visitor.await.unwrap();
            (counted, unknown) = (counted + own_counted, unknown + own_unknown);
        }
        let (status, visits) = request(at, "GET").await;
        assert_eq!(status, 200, "{visits}");
        let visits: u64 = visits.parse().unwrap();
        assert!(counted > 100, "only {counted} visits were counted");
        assert!((counted..=counted + unknown).contains(&visits), "{visits}: {counted}, {unknown}");
        serving.abort();
    });
}
