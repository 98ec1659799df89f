//! The measurements of a running `EXPLAIN ANALYZE`.

use std::{
    cell::{Cell, RefCell},
    rc::Rc,
};

use palisade_sql_plan::physical::Measurement;

use crate::store::Traffic;

pub(super) struct Profiler {
    pub(super) operators: RefCell<Vec<Measurement>>,
    /// That of the transaction.
    pub(super) traffic: Rc<Cell<Traffic>>,
}

impl Profiler {
    pub(super) fn add_traffic(&self, before: Traffic, measurement: &mut Measurement) {
        let Traffic { requests, round_trips } = self.traffic.get();
        measurement.requests += requests - before.requests;
        measurement.round_trips += round_trips - before.round_trips;
    }
}
