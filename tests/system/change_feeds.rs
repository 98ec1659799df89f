//! Change feeds of real nodes and of directories, and restores to a point in time.

use std::{fs, time::Duration};

use palisade::{
    BlockingClient, ChangeFeedError, ChangeFeedOptions, ClientError, DataChange, DatabaseBuilder,
    MAX_CHANGE_FEEDS, Prefix, Rejection,
};
use palisade_cluster::{Cluster, ClusterOptions};
use serde_json::{Value, json};

use crate::support::{
    kill_all, options, palisade, pause, run,
    secure::{self, Grants},
    shell::Shell,
    start_all, text,
};

/// Returns the keys that a feed has up to now, and acknowledges them.
fn read_keys(client: &BlockingClient) -> Vec<String> {
    let (mut feed, mut keys) = (client.open_change_feed("users").unwrap(), Vec::new());
    while feed.seen_ts() < feed.opened_ts() {
        for change in feed.next_transactions().unwrap().into_iter().flat_map(|it| it.changes) {
            let DataChange::Put { key, .. } = change else { panic!("{change:?}") };
            keys.push(String::from_utf8(key.to_vec()).unwrap());
        }
    }
    feed.acknowledge(feed.seen_ts()).unwrap();
    keys
}

/// The values fill several checkpoints, so that the log does not have the first changes any more.
#[test]
fn directory_keeps_the_changes_over_each_reopen() {
    for shards in [1, 2] {
        let dir = tempfile::tempdir().unwrap();
        let open = || -> BlockingClient {
            DatabaseBuilder::new().shards(shards).open_directory(dir.path()).unwrap().into()
        };
        let client = open();
        client.put("user/before", "").unwrap();
        client.create_change_feed("users", Prefix("user/"), ChangeFeedOptions::new()).unwrap();
        drop(client);
        let mut expected = Vec::new();
        for round in 0..2 {
            let client = open();
            for number in 0..40 {
                expected.push(format!("user/{}", number % 3));
                client.put(expected.last().unwrap().clone(), vec![number; 256 << 10]).unwrap();
                client.put("other", "").unwrap();
            }
            if shards > 1 && round == 0 {
                run(client.inner().split_range("user/1")).unwrap();
            }
        }
        assert_eq!(read_keys(&open()), expected);
        open().put("user/after", "").unwrap();
        assert_eq!(read_keys(&open()), ["user/after"]);
    }
}

#[test]
fn memory_keeps_the_changes_beyond_its_retention() {
    let client: BlockingClient = DatabaseBuilder::new().shards(2).open_memory().unwrap().into();
    client.put("user/0", "").unwrap();
    client.create_change_feed("users", Prefix("user/"), ChangeFeedOptions::new()).unwrap();
    let keys = ["user/1", "user/2", "user/1"];
    for key in keys {
        client.put(key, "").unwrap();
        run(pause(Duration::from_secs(1)));
    }
    run(client.inner().split_range("user/2")).unwrap();
    assert_eq!(read_keys(&client), keys);
}

#[test]
fn wrong_calls_are_refused_with_their_cause() {
    let client = palisade::open_blocking("mem:").unwrap();
    let (options, now_ts) = (ChangeFeedOptions::new(), client.put("a", "").unwrap().commit_ts);
    let refusal = |name: &str, options| client.create_change_feed(name, .., options).unwrap_err();
    for (error, cause) in [
        (refusal("a b", options), "ASCII letters"),
        (refusal("a", options.max_age(Duration::ZERO)), "at least 1 s"),
        (refusal("a", options.after(now_ts.saturating_add_us(1 << 40))), "future"),
        (refusal("a", options.after(now_ts.saturating_sub_us(1 << 40))), "older than its limit"),
        (client.create_change_feed("a", "b".."a", options).unwrap_err(), "must hold a key"),
        (client.open_change_feed("a").unwrap_err(), "there is no change feed"),
    ] {
        assert!(error.to_string().contains(cause), "{error}");
    }
    for number in 0..MAX_CHANGE_FEEDS {
        client.create_change_feed(&number.to_string(), .., options).unwrap();
    }
    assert_eq!(refusal("a", options), ChangeFeedError::TooMany);
    assert_eq!(refusal("0", options), ChangeFeedError::Exists { name: "0".to_owned() });
    let mut feed = client.open_change_feed("0").unwrap();
    assert!(matches!(feed.acknowledge(feed.seen_ts().next()), Err(ChangeFeedError::Invalid(_))));
    client.delete_change_feed("0").unwrap();
    client.create_change_feed("0", .., options).unwrap();
    assert!(matches!(feed.acknowledge(feed.seen_ts()), Err(ChangeFeedError::NotFound { .. })));
}

#[test]
fn program_reads_a_feed_over_a_restart_and_restores_a_point_in_time() {
    run(async {
        let mut cluster = Cluster::start(options()).unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        let shell = Shell::new();
        let [backup, file] = ["backup", "feed"].map(|name| shell.file(name).display().to_string());
        let succeed = async |cluster: &Cluster, arguments: &[&str]| {
            let output = palisade(cluster, arguments).await;
            assert!(output.status.success(), "{arguments:?}: {}", text(&output));
            String::from_utf8(output.stdout).unwrap()
        };
        let append = ["feed", "read", "all", "--output", &file, "--until-now"];
        succeed(&cluster, &["feed", "create", "all"]).await;
        succeed(&cluster, &["feed", "create", "users", "--prefix", "user/"]).await;
        client.put("old", "1").await.unwrap();
        succeed(&cluster, &["backup", "create", &backup]).await;
        let commit = palisade::Commit::new().put("user/42", "Ann").put(vec![0xfe], vec![0xff]);
        let good_ts = client.commit(commit).await.unwrap().commit_ts.to_string();
        let good = succeed(&cluster, &["scan"]).await;
        succeed(&cluster, &append).await;
        client.commit(palisade::Commit::new().clear_span(..)).await.unwrap();

        kill_all(&mut cluster, 3);
        start_all(&mut cluster, 3);
        cluster.wait_until_serving().await.unwrap();
        fs::write(&file, fs::read_to_string(&file).unwrap() + "{\"type\":\"transa").unwrap();
        succeed(&cluster, &append).await;
        let transactions = |lines: String| -> Vec<Value> {
            let lines = lines.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
            lines.filter(|line| line["type"] == "transaction").collect()
        };
        assert_eq!(transactions(fs::read_to_string(&file).unwrap()).len(), 3);

        let read = ["feed", "read", "users", "--until-now"];
        let peeked = transactions(succeed(&cluster, &[&read[..], &["--peek"]].concat()).await);
        let changes = json!([{"type": "put", "key": "user/42", "value": "Ann"}]);
        assert_eq!(
            peeked[0],
            json!({"type": "transaction", "commit_ts": good_ts, "changes": changes})
        );
        assert_eq!(peeked[1]["changes"][0]["type"], "delete-span");
        assert_eq!(transactions(succeed(&cluster, &read).await), peeked);
        assert!(transactions(succeed(&cluster, &read).await).is_empty());
        succeed(&cluster, &["feed", "delete", "users"]).await;
        let listed = succeed(&cluster, &["feed", "list"]).await;
        assert!(listed.starts_with("all: active, all keys") && listed.lines().count() == 1);

        let restore = "palisade backup restore backup --feed feed --connect file:new";
        shell.expect(&format!("{restore} --at 2099-01-01T00:00:00Z"), 1, "the feed files end at");
        shell.expect(&format!("{restore} --at {good_ts}"), 0, "restored 3 rows");
        assert_eq!(shell.run("palisade scan --connect file:new").join("\n") + "\n", good);
        shell.expect(&format!("{restore} --replace"), 0, "restored 0 rows");
    });
}

#[test]
fn restore_names_the_feeds_that_it_deletes_and_archiving_goes_on() {
    let shell = Shell::new();
    let on = |db: &str, command: &str, text: &str| {
        shell.expect(&format!("palisade {command} --connect file:{db}"), 0, text);
    };
    on("db", "put user/42 Ann", "");
    for round in ["first", "second"] {
        on("db", "feed create archive", "created");
        on("db", &format!("backup create {round}"), "1 rows");
        on("db", &format!("put user/42 {round}"), "");
        on("db", &format!("feed read archive --until-now --output {round}.jsonl"), "has all");
        on("db", "delete user/42", "");
        let restore = format!("backup restore {round} --feed {round}.jsonl --replace");
        on("db", &restore, "a restore deletes the change feed archive: active, all keys");
        assert_eq!(shell.run("palisade get user/42 --connect file:db"), [round]);
    }
    on("db", "feed create search --prefix user/", "created");
    let json = shell.run("palisade backup restore first --replace --json --connect file:db");
    let json: Value = serde_json::from_str(&json[0]).unwrap();
    assert_eq!(json["deleted_feeds"][0]["from"], "user/");
}

/// The user's view of the range map hides the first range, which has the feeds.
#[test]
fn user_of_a_prefix_reads_only_its_feeds() {
    run(async {
        let options = ClusterOptions { nodes: 1, shards: 1, ..secure::options() };
        let (cluster, admin) = secure::start_with(options).await;
        let grants = Grants { read: &["user/"], write: &["user/"], ..Grants::NONE };
        let user = secure::user(&cluster, &admin, "ann", grants).await;
        let options = ChangeFeedOptions::new();
        admin.create_change_feed("all", .., options).await.unwrap();
        admin.create_change_feed("users", Prefix("user/"), options).await.unwrap();
        let commit_ts = user.put("user/42", "Ann").await.unwrap().commit_ts;

        let listed = user.change_feeds().await.unwrap();
        assert_eq!(listed.iter().map(|feed| &feed.name).collect::<Vec<_>>(), ["users"]);
        let hidden = user.open_change_feed("all").await;
        assert!(matches!(hidden, Err(ChangeFeedError::NotFound { .. })), "{hidden:?}");
        let mut feed = user.open_change_feed("users").await.unwrap();
        while feed.next_transactions().await.unwrap().is_empty() {}
        feed.acknowledge(commit_ts).await.unwrap();
        assert_eq!(admin.change_feeds().await.unwrap()[1].position_ts, commit_ts);

        let refused = ChangeFeedError::Client(ClientError::Rejected(Rejection::NotPermitted));
        assert_eq!(user.delete_change_feed("users").await, Err(refused.clone()));
        assert_eq!(user.create_change_feed("own", Prefix("user/"), options).await, Err(refused));
    });
}
