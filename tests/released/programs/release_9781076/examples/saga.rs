//! A saga books a trip: it reserves a seat in the database, then charges a card and books a hotel
//! in other systems. If the hotel is full, it refunds the charge and frees the seat.
//!
//! `cargo run -p palisade --features recipes --example saga`
#![allow(clippy::print_stdout, reason = "it shows what it does")]

use std::time::Duration;

use palisade::{
    BlockingClient, Error,
    recipes::{
        RecipeError,
        saga::{Saga, SagaState, StepContext, StepError},
    },
};

pub(crate) fn main() -> Result<(), Error> {
    let db = palisade::open_blocking("mem:")?;
    let trips = define(&db)?;
    trips.start("ann", "Lisbon")?;
    trips.start("bob", "Atlantis")?;

    // The loop of a worker. With a directory or a cluster, it also resumes sagas after a kill.
    while !trips.unfinished(1)?.is_empty() {
        if let Some(trip) = trips.run_next(Duration::from_secs(1))? {
            let problem = trip.last_error.or(trip.failure).unwrap_or_default();
            println!("{} is {:?} {problem}", trip.id, trip.state);
        }
    }

    let states: Vec<_> = trips.list(None, 10)?.iter().map(|trip| trip.state).collect();
    assert_eq!(states, [SagaState::Completed, SagaState::Compensated]);
    assert!(db.get("seat/ann")?.is_some() && db.get("seat/bob")?.is_none());
    Ok(())
}

fn define(db: &BlockingClient) -> Result<Saga<BlockingClient>, RecipeError> {
    Saga::builder(db, "trips")
        .transaction_step("seat", |tx, step| {
            tx.insert(format!("seat/{}", step.id()), step.input().clone())?;
            Ok("")
        })
        .transaction_compensation(|tx, step| Ok(tx.delete(format!("seat/{}", step.id()))?))
        .external_step("card", |step| charge(&step))
        .external_compensation(|step| {
            println!("the bank refunds the request {}", step.action_key());
            Ok(())
        })
        .external_step("hotel", |step| match &step.input()[..] {
            b"Atlantis" => Err(StepError::permanent("no room is free")),
            _ => Ok("room 12"),
        })
        .build()
}

/// Stands for the call of a bank, which charges once for each idempotency key.
fn charge(step: &StepContext) -> Result<String, StepError> {
    println!("the bank receives the request {}", step.idempotency_key());
    if step.attempt() == 1 {
        return Err(StepError::transient("the bank has not answered"));
    }
    Ok(format!("receipt for {}", step.id()))
}
