//! What the model expects of clusters that were not run.

use palisade_report::{
    Table,
    format::{count, micros, plain_micros},
};
use serde::{Deserialize, Serialize};

use crate::{calibration::Calibration, model::Model};

/// Nodes, replicas, and the delay that is added to each hop in microseconds: within a data center,
/// between zones, within a continent, and over an ocean.
const CLUSTERS: [(usize, u8, f64); 6] =
    [(9, 3, 0.0), (9, 7, 0.0), (6, 3, 500.0), (3, 3, 10e3), (5, 5, 10e3), (3, 3, 40e3)];

const LARGE_VALUE_BYTES: f64 = 16_384.0;

/// A cluster with a machine for each node. Pairs are for Raft and for a chain.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Projection {
    /// Nodes, a count.
    pub nodes: usize,
    /// Replicas of each range, a count.
    pub replicas: u8,
    /// The one-way delay between nodes, beyond that of the probes.
    pub delay_us: f64,
    /// The latency of a single put.
    pub put_us: [f64; 2],
    /// The puts of 16 KiB to one range that fill the busiest link.
    pub one_range_puts_per_s: [f64; 2],
    /// The same over ranges on all nodes, in either mode.
    pub spread_puts_per_s: f64,
}

impl Projection {
    pub(crate) fn all(machines: &Calibration) -> Vec<Self> {
        let of = |(nodes, replicas, delay_us)| {
            let models = [false, true].map(|is_chain| Model {
                machines,
                is_chain,
                replicas,
                shares_machine: false,
            });
            let rate = |it: Model<'_>, ranges| {
                machines.bandwidth_bytes_per_s
                    / LARGE_VALUE_BYTES
                    / it.busiest_copies(nodes, ranges)
            };
            Self {
                nodes,
                replicas,
                delay_us,
                put_us: models.map(|it| it.put_us(delay_us)),
                one_range_puts_per_s: models.map(|it| rate(it, 1)),
                spread_puts_per_s: rate(models[0], nodes),
            }
        };
        CLUSTERS.map(of).into()
    }

    pub(crate) fn table(all: &[Self]) -> Table {
        let headings = [
            "nodes",
            "replicas",
            "delay",
            "put,\nraft",
            "put,\nchain",
            "16 KiB puts,\nraft",
            "16 KiB puts,\nchain",
            "16 KiB puts,\nspread",
        ];
        let mut table = Table::new(headings).numbers(0..);
        for it in all {
            let cluster =
                [it.nodes.to_string(), it.replicas.to_string(), plain_micros(it.delay_us)];
            let rates = it.one_range_puts_per_s.into_iter().chain([it.spread_puts_per_s]);
            table.row(
                cluster
                    .into_iter()
                    .chain(it.put_us.map(micros))
                    .chain(rates.map(|it| count(it) + "/s")),
            );
        }
        table
    }
}
