//! The processor time of servers and clients during the measured time.

use std::cell::RefCell;

use palisade_cluster::{CpuMeter, own_cpu_us};

use crate::results::Run;

/// Readings of this process, and of the servers if their processes are known.
pub(crate) struct CpuUse<'a> {
    servers: Option<&'a CpuMeter>,
    readings: RefCell<Vec<Reading>>,
}

struct Reading {
    own_us: u64,
    servers_us: Vec<u64>,
}

impl<'a> CpuUse<'a> {
    pub(crate) fn new(servers: Option<&'a CpuMeter>) -> Self {
        Self { servers, readings: RefCell::default() }
    }

    pub(crate) fn read(&self) {
        let servers_us = self.servers.map(CpuMeter::cpu_us).unwrap_or_default();
        self.readings.borrow_mut().push(Reading { own_us: own_cpu_us(), servers_us });
    }

    /// Stores the time between the first and the last reading in a run.
    pub(crate) fn report(&self, run: &mut Run) {
        let [first, .., last] = &self.readings.borrow()[..] else { return };
        let ops = run.ops.max(1) as f64;
        let servers = last.servers_us.iter().zip(&first.servers_us);
        let servers = servers.map(|(last_us, first_us)| (last_us - first_us) as f64 / ops);
        run.server_cpu_us_per_op = self.servers.map(|_| servers.clone().sum());
        run.busiest_server_cpu_us_per_op = servers.reduce(f64::max);
        run.client_cpu_us_per_op = last.own_us.saturating_sub(first.own_us) as f64 / ops;
    }
}
