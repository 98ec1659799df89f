//! `palisade availability`.

mod model;

use std::time::Duration;

use clap::{Args, value_parser};
use palisade_map::ReplicaCount;
use serde_json::json;

use crate::{
    Failure,
    lifetime::{self, YEAR},
    modes::ModeArgument,
    output::{Output, fields},
    time, usage,
};
use model::{Model, Ranges};

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Number of nodes
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u16).range(1..))]
    nodes: u16,
    /// Replicas per range: 1, 3, 5 or 7
    #[arg(long, default_value = "3")]
    replicas: ReplicaCount,
    /// Number of ranges: one or two for each GiB of data
    #[arg(long, default_value_t = 100, value_parser = value_parser!(u32).range(1..))]
    ranges: u32,
    /// Replication mode of the ranges
    #[arg(long, value_enum, default_value = "raft")]
    mode: ModeArgument,
    /// Failures of one node in a year, such as 2 or 5%
    #[arg(long, value_name = "RATE", default_value = "1", value_parser = rate)]
    failure_rate: f64,
    /// Mean time until a failed node is back, or its replicas are rebuilt
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = lifetime::parse)]
    repair_time: Duration,
    /// Time until the other replicas serve after a failure
    #[arg(long, value_name = "DURATION", default_value = "300ms", value_parser = time::limit)]
    failover_time: Duration,
    #[command(flatten)]
    output: Output,
}

fn rate(text: &str) -> Result<f64, &'static str> {
    let (number, unit) = text.strip_suffix('%').map_or((text, 1.0), |it| (it, 0.01));
    let rate = number.trim().parse().ok().map(|it: f64| it * unit);
    rate.filter(|it| (1e-6..=1e4).contains(it))
        .ok_or("write a number up to 10000, such as 0.5 or 2%")
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let (nodes, replicas) = (u32::from(arguments.nodes), u32::from(u8::from(arguments.replicas)));
    if nodes < replicas {
        return Err(usage(format!("{replicas} replicas need as many nodes")));
    }
    let repair_years = arguments.repair_time.div_duration_f64(YEAR);
    let model = Model { nodes, failures_per_year: arguments.failure_rate, repair_years };
    let raft = |count, replicas| Ranges { count, replicas, fatal_failures: replicas / 2 + 1 };
    let all_copies = Ranges { count: arguments.ranges, replicas, fatal_failures: replicas };
    let data = match arguments.mode {
        ModeArgument::Raft => raft(arguments.ranges, replicas),
        ModeArgument::Chain => all_copies,
    };
    let range_0 = raft(
        1,
        match nodes {
            ..3 => 1,
            3..5 => 3,
            _ => replicas.max(5),
        },
    );
    let outage_s = model.risk(&[data, range_0]).share * YEAR.as_secs_f64();
    let failures = f64::from(nodes) / (arguments.failure_rate.recip() + repair_years);
    let failover_s = failures * arguments.failover_time.as_secs_f64();
    let availability = (1.0 - (outage_s + failover_s) / YEAR.as_secs_f64()).max(0.0);
    let [writes, rows] = [data, all_copies].map(|it| -(-model.risk(&[it]).per_year).exp_m1());
    let text = fields(&[
        ("all ranges serve", format!("{:.6}% of the time", 100.0 * availability)),
        ("failovers", format!("{} a year", period(failover_s))),
        ("too few replicas", format!("{} a year", period(outage_s))),
        ("loss of recent writes", chance(writes)),
        ("loss of a whole range", chance(rows)),
    ]);
    let json = json!({
        "availability": availability,
        "failover_s_per_year": failover_s,
        "outage_s_per_year": outage_s,
        "write_loss_chance_per_year": writes,
        "range_loss_chance_per_year": rows,
    });
    arguments.output.result(text + "\nThe losses assume that each failure destroys a disk.", &json)
}

fn period(seconds: f64) -> String {
    match seconds {
        ..120.0 => format!("{seconds:.2} s"),
        120.0..7200.0 => format!("{:.1} min", seconds / 60.0),
        _ => format!("{:.1} h", seconds / 3600.0),
    }
}

fn chance(share: f64) -> String {
    match share {
        ..1e-9 => "below 1 in a billion a year".to_owned(),
        1e-9..0.01 => format!("1 in {:.0} a year", share.recip()),
        _ => format!("{:.0}% a year", 100.0 * share),
    }
}
