//! The web page of a node, in a headless browser.
//!
//! Needs Chromium, so it runs on request: `cargo test -p palisade-cli --test system web_page --
//! --ignored`.

use std::{
    net::{SocketAddr, TcpListener},
    process::Command,
    time::{Duration, Instant},
};

use palisade_client::{Mode, NodeId};
use palisade_cluster::{Cluster, ClusterOptions, ModeConfig};
use palisade_server::SqlConfig;

use crate::{
    sql::{ANY_USER, ask, connect},
    support::{keys, options, palisade, run, wait_until_all_serve},
};

/// Returns the page as the browser shows it after the first pictures of the cluster.
fn page(address: SocketAddr) -> String {
    let shown = Command::new("chromium")
        .args(["--headless=new", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage"])
        .args(["--virtual-time-budget=3000", "--dump-dom"])
        .arg(format!("http://{address}/"))
        .output()
        .expect("chromium runs");
    String::from_utf8(shown.stdout).expect("the page is text")
}

/// Loads the page until it contains all texts, for a minute at most.
fn wait_for(address: SocketAddr, texts: &[&str]) {
    let begun = Instant::now();
    loop {
        let page = page(address);
        let missing: Vec<_> = texts.iter().filter(|text| !page.contains(**text)).collect();
        if missing.is_empty() {
            return;
        }
        assert!(begun.elapsed() < Duration::from_secs(60), "{missing:?} are not in {page}");
    }
}

#[test]
#[ignore = "needs a browser"]
fn page_shows_nodes_ranges_and_decisions() {
    let listeners = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let [address, sql] = listeners.map(|it| it.local_addr().unwrap());
    run(async {
        let options = ClusterOptions { mode: ModeConfig::Chain, ..options() };
        let mut cluster = Cluster::start(options).unwrap();
        cluster.wait_until_serving().await.unwrap();
        cluster.stop(0).unwrap();
        cluster.change_config(0, |config| {
            config.metrics_address = Some(address.into());
            config.sql = Some(SqlConfig::new(sql.into()));
        });
        cluster.start_node(0).unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        let keys = keys(&client, Mode::Chain).await;
        client.put(keys.key(0), "value").await.unwrap();
        wait_until_all_serve(&client).await;
        wait_for(
            address,
            &["All nodes and ranges serve.", "seen by n0", "the control plane", " → "],
        );
        wait_for(address, &["title=\"r1 from the first key: 0 KiB", "moves by load are off."]);
        let create =
            r#"CREATE TABLE "<b>" (v text); INSERT INTO "<b>" VALUES (repeat('x', 77000))"#;
        assert_eq!(ask(&connect(sql.port(), ANY_USER, None).await.unwrap(), create).await, "");
        wait_for(address, &[r#"public.&lt;b&gt;</td><td class="number">75 KiB"#, "(repeat(?))"]);
        let place = tempfile::tempdir().unwrap();
        palisade(
            &cluster,
            &["backup", "schedule", "--once", &format!("{}/<i>", place.path().display())],
        )
        .await;
        let own = format!(">{}</td>", cluster.addresses()[0]);
        wait_for(address, &[&own, "/&lt;i&gt;</td>", ">active</td>", "keys and values: 7"]);
        cluster.kill(2).unwrap();
        let lost = format!("{} leaves the chain", NodeId(2));
        wait_for(address, &["n2: does not answer", &lost, "is silent", "serves, 2 of 3 copies"]);
    });
}
