//! TLS and tokens at the HTTP port, as `curl` sees them.

use std::{
    fs,
    net::{SocketAddr, TcpListener},
    path::PathBuf,
    process::Command,
    thread,
    time::{Duration, Instant},
};

use palisade_access::PolicyChange;
use palisade_client::{Client, Token};
use palisade_cluster::{Cluster, ClusterOptions, TlsMode};
use palisade_server::HttpConfig;

use crate::support::{
    run,
    secure::{self, Grants},
};

const WITH_TOKEN: HttpConfig = HttpConfig { require_token: true, tls: None };

/// The HTTP port of node 0.
struct Port {
    address: SocketAddr,
    ca_file: PathBuf,
}

impl Port {
    /// Returns the status and the body. Without an answer, the status is 0.
    fn curl(&self, scheme: &str, path: &str, arguments: &[&str]) -> (u16, String) {
        let output = Command::new("curl")
            .args(["-q", "-sS", "--noproxy", "*", "-w", "%{http_code}", "--cacert"])
            .arg(&self.ca_file)
            .args(arguments)
            .arg(format!("{scheme}://{}{path}", self.address))
            .output()
            .expect("curl runs");
        let mut body = String::from_utf8([output.stderr, output.stdout].concat()).unwrap();
        (body.split_off(body.len() - 3).parse().unwrap(), body)
    }

    /// Repeats a request until it has a status. Returns the body.
    fn wait_for(&self, status: u16, path: &str, token: &Token) -> String {
        let begun = Instant::now();
        loop {
            match self.curl("https", path, &["--oauth2-bearer", &token.expose()]) {
                (found, body) if found == status => return body,
                other => assert!(begun.elapsed() < Duration::from_secs(90), "{path}: {other:?}"),
            }
            thread::sleep(Duration::from_millis(50));
        }
    }
}

async fn start(nodes: u16, mode: TlsMode, http: HttpConfig) -> (Cluster, Client, Port) {
    let address = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let options = ClusterOptions { nodes, shards: 1, tls: Some(mode), ..secure::options() };
    let mut cluster = Cluster::prepare(options).unwrap();
    let audit_file = cluster.dir().join("audit.log");
    cluster.change_config(0, |config| {
        (config.metrics_address, config.http) = (Some(address.into()), http);
        config.audit.file = Some(audit_file);
    });
    (0..nodes).for_each(|node| cluster.start_node(node).unwrap());
    let admin = cluster.wait_until_serving().await.unwrap();
    let port = Port { address, ca_file: cluster.certificates().ca_file() };
    (cluster, admin, port)
}

#[test]
#[ignore = "needs curl"]
fn curl_needs_tls_and_a_token_with_the_rights() {
    run(async {
        let (mut cluster, admin, port) = start(1, TlsMode::Required, WITH_TOKEN).await;
        for (path, statuses) in [
            ("/", [400, 200]),
            ("/healthz", [200, 200]),
            ("/metrics", [400, 401]),
            ("/cluster.json", [400, 401]),
        ] {
            let found = ["http", "https"].map(|scheme| port.curl(scheme, path, &[]).0);
            assert_eq!(found, statuses, "{path}");
        }
        assert_eq!(port.curl("https", "/", &["--tls-max", "1.2"]).0, 0);

        let reads = |read| Grants { read, ..Grants::NONE };
        let ann = secure::token(&cluster, &admin, "ann", reads(&["a/"])).await;
        let bob = secure::token(&cluster, &admin, "bob", reads(&[""])).await;
        assert!(port.wait_for(200, "/metrics", &ann).contains("palisade_requests"));
        assert!(port.wait_for(403, "/cluster.json", &ann).contains("read all keys"));
        assert!(port.wait_for(200, "/cluster.json", &bob).contains("\"ranges\""));
        port.wait_for(200, "/metrics", &bob);
        let removal = PolicyChange::RemoveUser { user: "bob".into() };
        admin.internal().change_policy(vec![removal]).await.unwrap();
        assert!(port.wait_for(401, "/cluster.json", &bob).contains("revoked"));

        cluster.stop(0).unwrap();
        let audit = fs::read_to_string(cluster.dir().join("audit.log")).unwrap();
        let lines = audit.lines().filter(|line| line.contains(r#""port":"http""#));
        let count = |text| lines.clone().filter(|line| line.contains(text)).count();
        let events = [r#""event":"login""#, "not_permitted", "unknown_token", "token_needed"];
        assert_eq!(events.map(count), [2, 1, 1, 2], "{audit}");
        assert!(!audit.contains(&bob.expose()));
    });
}

#[test]
#[ignore = "needs curl"]
fn curl_without_tls_is_answered_only_where_configured() {
    run(async {
        let without_tls = HttpConfig { tls: Some(false), ..HttpConfig::default() };
        for (mode, http, statuses) in [
            (TlsMode::Required, HttpConfig::default(), [400, 200]),
            (TlsMode::Required, without_tls, [200, 0]),
            (TlsMode::Optional, HttpConfig::default(), [200, 200]),
            (TlsMode::Optional, WITH_TOKEN, [400, 401]),
        ] {
            let (_cluster, _, port) = start(1, mode, http).await;
            let found = ["http", "https"].map(|scheme| port.curl(scheme, "/metrics", &[]).0);
            assert_eq!(found, statuses, "{mode:?} with {http:?}");
        }
    });
}

#[test]
#[ignore = "nightly"]
fn long_outage_leaves_the_metrics_to_running_scrapers() {
    run(async {
        let (mut cluster, admin, port) = start(3, TlsMode::Required, WITH_TOKEN).await;
        let scraper = secure::token(&cluster, &admin, "scraper", Grants::NONE).await;
        port.wait_for(200, "/metrics", &scraper);
        (1..3).for_each(|node| cluster.kill(node).unwrap());
        port.wait_for(503, "/cluster.json", &scraper);
        port.wait_for(200, "/metrics", &scraper);
        port.wait_for(503, "/metrics", &Token::from_bytes([7; _]));
    });
}
