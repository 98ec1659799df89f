//! The six workloads that come with YCSB.

use palisade_bench::Trial;
use palisade_load::{CoreWorkload, Properties, Workload};

/// The properties that differ from the defaults.
const WORKLOADS: [(char, &str); 6] = [
    ('A', "readproportion=0.5 updateproportion=0.5"),
    ('B', ""),
    ('C', "readproportion=1 updateproportion=0"),
    ('D', "updateproportion=0 insertproportion=0.05 requestdistribution=latest"),
    ('E', "readproportion=0 updateproportion=0 scanproportion=0.95 insertproportion=0.05"),
    ('F', "readproportion=0.5 updateproportion=0 readmodifywriteproportion=0.5"),
];

const COMMON: &str = "requestdistribution=zipfian maxscanlength=100";

/// Returns the workloads for some clients. `noun` names those.
pub(crate) fn ycsb_cases(common: &Trial, clients: u32, noun: &str) -> Vec<Trial> {
    let case = |(letter, own): (char, &str)| {
        let pairs = COMMON.split(' ').chain(own.split(' ')).filter_map(|it| it.split_once('='));
        let mut properties = Properties::default();
        properties.0.extend(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())));
        let core = CoreWorkload::new(&mut properties, common.keys.into()).expect("they are valid");
        let (name, value_bytes) = (format!("YCSB {letter}, {clients} {noun}"), core.record_bytes());
        Trial { name, workload: Workload::Core(core), clients, value_bytes, ..common.clone() }
    };
    WORKLOADS.map(case).into()
}
