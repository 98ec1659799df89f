//! The bytes on the links of a cluster whose advertised ports are all proxies of the test.

use std::{
    io,
    net::{Ipv4Addr, SocketAddr},
    sync::{Arc, Mutex},
};

use palisade_client::Client;
use palisade_cluster::{Cluster, ClusterOptions, TlsMode, free_ports};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{
        TcpListener, TcpStream,
        tcp::{OwnedReadHalf, OwnedWriteHalf},
    },
};

use crate::support::{
    run,
    secure::{self, Grants},
};

const KEY: &str = "patient/Ada Lovelace";
const VALUE: &str = "a diagnosis that must stay private";

/// The bytes that have passed some ports, for each direction of each connection.
#[derive(Clone, Default)]
struct Capture(Arc<Mutex<Vec<Vec<u8>>>>);

impl Capture {
    /// Listens at an advertised address, and returns the port to which it relays.
    async fn intercept(&self, advertised: SocketAddr) -> u16 {
        let (listener, port) =
            (TcpListener::bind(advertised).await.unwrap(), free_ports(1).unwrap());
        tokio::spawn(self.clone().relay(listener, port));
        port
    }

    async fn relay(self, listener: TcpListener, port: u16) {
        while let Ok((dialer, _)) = listener.accept().await {
            let Ok(node) = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await else { continue };
            let ((from_dialer, to_dialer), (from_node, to_node)) =
                (dialer.into_split(), node.into_split());
            tokio::spawn(self.clone().copy(from_dialer, to_node));
            tokio::spawn(self.clone().copy(from_node, to_dialer));
        }
    }

    async fn copy(self, mut from: OwnedReadHalf, mut to: OwnedWriteHalf) -> io::Result<()> {
        to.as_ref().set_nodelay(true)?;
        let (stream, mut buffer) = (self.add_stream(), [0; 4096]);
        while let count @ 1.. = from.read(&mut buffer).await? {
            self.0.lock().unwrap()[stream].extend(&buffer[..count]);
            to.write_all(&buffer[..count]).await?;
        }
        Ok(())
    }

    fn add_stream(&self) -> usize {
        let mut streams = self.0.lock().unwrap();
        streams.push(Vec::new());
        streams.len() - 1
    }

    fn holds(&self, bytes: impl AsRef<[u8]>) -> bool {
        let (bytes, streams) = (bytes.as_ref(), self.0.lock().unwrap());
        assert!(streams.iter().any(|it| it.len() > bytes.len()), "nothing was captured");
        streams.iter().any(|stream| stream.windows(bytes.len()).any(|it| it == bytes))
    }
}

/// Returns a cluster, its administrator, and the captures of its client and peer ports.
async fn start(tls: Option<TlsMode>) -> (Cluster, Client, [Capture; 2]) {
    let options = ClusterOptions { shards: 1, ranges_per_mode: 1, ..secure::options() };
    let mut cluster = Cluster::prepare(options).unwrap();
    let (clients, peers) = (Capture::default(), Capture::default());
    for (node, address) in (0..).zip(cluster.addresses()) {
        let client_port = Some(clients.intercept(address).await);
        let peer_port = Some(peers.intercept(cluster.peer_address(node)).await);
        cluster.change_config(node, |config| {
            (config.listen.client_port, config.listen.peer_port) = (client_port, peer_port);
        });
        cluster.set_tls(node, tls);
        cluster.start_node(node).unwrap();
    }
    let admin = cluster.wait_until_serving().await.unwrap();
    (cluster, admin, [clients, peers])
}

async fn write_and_read(client: &Client) {
    client.put(KEY, VALUE).await.unwrap();
    assert_eq!(client.get(KEY).await.unwrap().unwrap().value, VALUE);
    assert_eq!(client.scan(..).all().await.unwrap()[0].key, KEY);
}

#[test]
fn links_with_tls_show_no_key_value_or_token() {
    run(async {
        let (cluster, admin, captures) = start(Some(TlsMode::Required)).await;
        let token = secure::token(&cluster, &admin, "ann", Grants::ALL_KEYS).await;
        let builder = cluster.tls_builder().token(token.clone());
        write_and_read(&builder.connect(&cluster.addresses()).await.unwrap()).await;
        let (text, hash) = (token.expose(), hex::decode(token.hash().to_hex()).unwrap());
        let bytes = hex::decode(text.rsplit_once('-').unwrap().1).unwrap();
        for secret in [KEY.as_bytes(), VALUE.as_bytes(), text.as_bytes(), &bytes, &hash] {
            assert!(!captures.iter().any(|it| it.holds(secret)), "{}", secret.escape_ascii());
        }
    });
}

/// No client sends a token without TLS, so its hash stands for it.
#[test]
fn links_without_tls_show_keys_values_and_token_hashes() {
    run(async {
        let (cluster, admin, captures) = start(None).await;
        let token = secure::token(&cluster, &admin, "ann", Grants::ALL_KEYS).await;
        write_and_read(&admin).await;
        let hash = hex::decode(token.hash().to_hex()).unwrap();
        for secret in [KEY.as_bytes(), VALUE.as_bytes(), &hash] {
            assert!(captures.iter().all(|it| it.holds(secret)), "{}", secret.escape_ascii());
        }
    });
}
