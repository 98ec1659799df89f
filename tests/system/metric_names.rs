//! Compares the metrics of a node with their reference page, the dashboard and the alert rules.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::SystemTime,
};

use palisade_cluster::ModeConfig;

use crate::{
    metrics::{get, start, sum},
    support::run,
};

const REFERENCE: &str = include_str!("../../docs/reference/metrics.md");
const DASHBOARD: &str = include_str!("../../tools/deploy/grafana-dashboard.json");
const ALERTS: &str = include_str!("../../tools/deploy/alerts.yml");

/// The metrics of a scrape, by name. The name of a counter includes `_total`.
type Families<'a> = BTreeMap<String, Family<'a>>;

struct Family<'a> {
    kind: &'a str,
    /// The metric that replaces a deprecated one.
    successor: Option<&'a str>,
    /// `None` if the metric has no series yet.
    labels: Option<Vec<&'a str>>,
}

#[test]
fn metrics_match_reference_dashboard_and_alerts() {
    run(async {
        let (_cluster, _client, address) = start(ModeConfig::Raft).await;
        let scrape = get(address, "/metrics").1;
        let families: Families = scrape.split("# HELP ").skip(1).map(parse_family).collect();
        check_reference(&families);
        check_units(&families, &scrape);
        serde_json::from_str::<serde_json::Value>(DASHBOARD).unwrap();
        check_queries(&families, DASHBOARD);
        check_queries(&families, ALERTS);
        assert_eq!(sum(&scrape, "palisade_build_info", env!("CARGO_PKG_VERSION")), 1.0);
        let now_s = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs_f64();
        assert!((now_s - sum(&scrape, "process_start_time_seconds", "")).abs() < 3_600.0);
    });
}

/// Parses the lines of one metric, from behind `# HELP `.
fn parse_family(text: &str) -> (String, Family<'_>) {
    let mut lines = text.lines();
    let (name, help) = lines.next().unwrap().split_once(' ').unwrap();
    let (_, kind) = lines.next().unwrap().rsplit_once(' ').unwrap();
    let labels = lines.find(|line| line.starts_with(name)).map(|series| {
        let pairs = series.split(['{', ',']).filter_map(|pair| pair.split_once('='));
        pairs.map(|(label, _)| label).collect()
    });
    let name = if kind == "counter" { format!("{name}_total") } else { name.to_owned() };
    (name, Family { kind, successor: help.strip_prefix("Deprecated: use "), labels })
}

/// Returns the identifiers in a text that extend a prefix.
fn names<'a>(text: &'a str, prefix: &str) -> BTreeSet<&'a str> {
    let words = text.split(|c: char| !c.is_alphanumeric() && c != '_');
    words.filter(|word| word.starts_with(prefix) && *word != prefix).collect()
}

fn metric_names(text: &str) -> BTreeSet<&str> {
    &names(text, "palisade_") | &names(text, "process_")
}

fn check_reference(families: &Families) {
    assert_eq!(metric_names(REFERENCE), families.keys().map(String::as_str).collect());
    let page = REFERENCE.replace('`', "");
    for (name, family) in families {
        let start = format!("| {name} | {} |", family.kind);
        let row = page.lines().find_map(|line| line.strip_prefix(&start)).expect(&start);
        let cells: Vec<_> = row.split('|').map(str::trim).collect();
        if let Some(labels) = &family.labels {
            assert_eq!(cells[0], labels.join(", "), "{name}");
        }
        assert_eq!(cells[1].strip_prefix("Deprecated: use "), family.successor, "{name}");
    }
}

/// Checks that only deprecated metrics count microseconds, and that each agrees with its successor.
fn check_units(families: &Families, scrape: &str) {
    for (name, family) in families {
        let scale = if name.contains("microseconds") { 1e-6 } else { 1.0 };
        let Some(successor) = family.successor else {
            assert_eq!(scale, 1.0, "{name} is not in seconds");
            continue;
        };
        let (old, new) = (sum(scrape, name, ""), sum(scrape, successor, ""));
        assert!((old * scale - new).abs() <= new * 1e-9, "{name} is {old}, {successor} is {new}");
    }
}

/// Checks that the queries in a file use only metrics that exist and are not deprecated.
fn check_queries(families: &Families, file: &str) {
    let used = metric_names(file);
    assert!(used.len() > 10, "{used:?}");
    for name in used {
        let histogram = name.strip_suffix("_bucket");
        let family = families.get(histogram.unwrap_or(name)).expect(name);
        assert_eq!(family.kind == "histogram", histogram.is_some(), "{name}");
        assert_eq!(family.successor, None, "{name}");
    }
}
