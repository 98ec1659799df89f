//! Load, run and cleanup.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use palisade_load::{Connector, Schedule, Stop, drive};

use super::Fixture;
use crate::{Dataset, PalisadeTpcc, Scale, Terminals, TpccError};

#[tokio::test]
async fn conditions_hold_during_and_after_a_concurrent_run() {
    let fixture = Fixture::load(2).await;
    let terminals = Terminals::new(&fixture.population, 2, false);
    let connector = Connector::shared(fixture.db.clone());
    let scenario = Arc::new(PalisadeTpcc::new(connector, fixture.dataset.clone(), terminals));
    let schedule = Schedule {
        clients: 8,
        threads: 3,
        operations: Some(400),
        duration: Duration::from_secs(600),
        ..Schedule::default()
    };
    let run = drive(scenario, &schedule, Instant::now(), async |_| {});
    let (measured, ()) = tokio::join!(run, fixture.assert_consistent());
    let measured = measured.unwrap();
    assert_eq!((measured.first_error, measured.ops, measured.kinds.len()), (None, 400, 5));
    fixture.assert_consistent().await;
}

#[tokio::test]
async fn stopped_load_is_refused_and_cleanup_leaves_other_keys() {
    let fixture = Fixture::load(1).await;
    let Fixture { db, dataset, population, .. } = &fixture;
    assert_eq!(dataset.population(db).await.unwrap(), *population);
    db.put("b/tpcc", "other").await.unwrap();

    let stop = Stop::default();
    stop.request();
    assert!(matches!(dataset.load(db, population, &stop).await, Err(TpccError::Stopped)));
    assert!(matches!(dataset.check(db).await, Err(TpccError::NotLoaded(_))));

    dataset.cleanup(db).await.unwrap();
    assert_eq!(fixture.all_pairs().await, [("b/tpcc".into(), "other".into())]);
}

#[test]
fn split_keys_lie_between_warehouses() {
    let dataset = Dataset::new("").unwrap();
    let keys = |warehouses, ranges| dataset.split_keys(Scale::new(warehouses).unwrap(), ranges);
    assert_eq!(keys(10, 3), ["tpcc/0004/", "tpcc/0007/"]);
    assert_eq!(keys(2, 8), ["tpcc/0002/"]);
    assert!(keys(1, 8).is_empty() && keys(2, 0).is_empty());
}

#[test]
fn invalid_settings_are_refused() {
    for warehouses in [0, 10_000, u32::MAX] {
        assert!(matches!(Scale::new(warehouses), Err(TpccError::Warehouses { .. })));
    }
    assert!(matches!(Dataset::new("a\0"), Err(TpccError::Prefix(_))));
}
