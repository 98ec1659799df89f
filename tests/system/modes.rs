//! Ranges of real nodes change their replication mode, under load.

use std::time::Duration;

use palisade_client::{Client, RangeId};
use palisade_cluster::Cluster;
use palisade_history::check_appends;

use crate::support::{
    append_while, options, palisade, pause, repeat_until, run, text, until_enough_transactions,
};

/// Changes the mode of a range to the other one.
async fn switch(cluster: &Cluster, client: &Client, range: u32) {
    let ranges = client.fetch_topology().await.unwrap().ranges;
    let mode = ranges.get(RangeId(range)).unwrap().mode.other().to_string();
    let change =
        async || palisade(cluster, &["range", "set-mode", &range.to_string(), &mode]).await;
    let done = repeat_until(change, |done| !text(done).contains("retry once it is in place")).await;
    assert!(text(&done).contains(&format!("{mode} mode after")), "{}", text(&done));
}

#[test]
fn transactions_stay_serializable_while_their_ranges_change_modes() {
    run(async {
        let mut cluster = Cluster::start(options()).unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        let disturb = async || {
            for round in 0..24 {
                pause(Duration::from_millis(100)).await;
                switch(&cluster, &client, 1 + round % 6).await;
            }
        };
        until_enough_transactions(async || {
            let seconds = Duration::from_secs(10);
            let transactions = append_while(&client, None, 3, seconds, disturb()).await;
            check_appends(&transactions).unwrap_or_else(|violation| panic!("{violation}"))
        })
        .await;
        let kept = palisade(&cluster, &["range", "set-mode", "0", "chain"]).await;
        assert_eq!(kept.status.code(), Some(2), "{}", text(&kept));
    });
}
