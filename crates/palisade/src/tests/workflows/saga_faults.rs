//! Sagas with a fault at each boundary, forward and while they compensate.

use std::{sync::Arc, time::Duration};

use futures_lite::future::block_on;

use super::{
    LONG, SHORT,
    faults::{Faults, at_each_boundary},
};
use crate::{
    BlockingClient, Client, Transaction,
    recipes::{
        RecipeError,
        outbox::Inbox,
        saga::{Saga, SagaState, StepContext, StepError},
    },
};

async fn append(tx: &mut Transaction, log: &str, word: &str) -> Result<(), StepError> {
    let old = tx.get_for_update(log).await?.unwrap_or_default();
    Ok(tx.put(log, [&old, word.as_bytes(), b" "].concat())?)
}

/// Another system, which applies each idempotency key once and shares the log of the steps.
#[derive(Clone)]
struct Service(Client, Arc<Faults>);

impl Service {
    async fn call(self, step: StepContext, word: &str) -> Result<(), StepError> {
        let Self(db, faults) = self;
        faults.boundary().map_err(StepError::transient)?;
        let mut tx = db.begin();
        if Inbox::new(&db, step.id())?.accept_in(&mut tx, step.idempotency_key()).await? {
            append(&mut tx, step.id(), word).await?;
        }
        tx.commit().await?;
        faults.boundary().map_err(StepError::transient)
    }
}

/// Returns a saga of a transaction, an external step, and a transaction that its input may refuse.
fn definition(db: &Client, name: &str, service: &Service, max_attempts: u64) -> Saga {
    let (charge, refund) = (service.clone(), service.clone());
    let builder = Saga::builder(db, name).lease(SHORT).backoff(SHORT, SHORT);
    // The faults are for the calls of one thread.
    let builder = builder.max_renewal(Duration::ZERO);
    let builder = builder
        .max_attempts(max_attempts)
        .transaction_step("reserve", |tx, step| {
            Box::pin(async move { append(tx, step.id(), "reserve").await.map(|()| "") })
        })
        .transaction_compensation(|tx, step| {
            Box::pin(async move { append(tx, step.id(), "cancel").await })
        })
        .external_step("charge", move |step| {
            let call = charge.clone().call(step, "charge");
            async { call.await.map(|()| "") }
        })
        .external_compensation(move |step| refund.clone().call(step, "refund"))
        .transaction_step("ship", |tx, step| {
            Box::pin(async move {
                append(tx, step.id(), "ship").await?;
                if step.input() == "refuse" {
                    Err(StepError::permanent("sold out"))
                } else {
                    Ok("")
                }
            })
        });
    builder.build().unwrap()
}

/// Runs a saga with each fault, resumes it in another runner, and checks its state and its log.
fn check(input: &str, max_attempts: u64, allowed: &[(SagaState, &str)]) {
    let runs = at_each_boundary(|faults, healthy, name| {
        let service = Service(healthy.clone(), faults.clone());
        let first = definition(&faults.client(), name, &service, max_attempts);
        faults.run(async {
            first.start(name, input).await?;
            first.run(name).await
        });
        let second = definition(healthy, name, &service, max_attempts);
        let resumed = block_on(async {
            second.start(name, input).await?;
            while !second.unfinished(1).await?.is_empty() {
                second.run_next(LONG).await?;
            }
            Ok::<_, RecipeError>(second.status(name).await?.unwrap().state)
        });
        let log = BlockingClient::from(healthy.clone()).get(name).unwrap();
        let log = log.map(|row| row.value).unwrap_or_default();
        let outcome = (resumed.unwrap(), str::from_utf8(&log).unwrap().trim_end());
        assert!(allowed.contains(&outcome), "{name}: {outcome:?}");
    });
    assert!(runs > 40, "{runs}");
}

#[test]
fn fault_at_any_boundary_completes_each_step_once() {
    check("accept", u64::MAX, &[(SagaState::Completed, "reserve charge ship")]);
}

#[test]
fn fault_at_any_boundary_compensates_each_step_once() {
    check("refuse", u64::MAX, &[(SagaState::Compensated, "reserve charge refund cancel")]);
}

#[test]
fn fault_in_the_only_attempt_leaves_no_effect_uncompensated() {
    let allowed = [
        (SagaState::Completed, "reserve charge ship"),
        (SagaState::Compensated, "reserve charge refund cancel"),
        (SagaState::Compensated, "reserve refund cancel"),
        (SagaState::Compensated, ""),
    ];
    check("accept", 1, &allowed);
}
