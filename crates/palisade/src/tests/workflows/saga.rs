//! Sagas without faults of the database.

use std::{
    sync::{Arc, mpsc},
    thread,
    time::Duration,
};

use super::{LONG, SHORT, assert_invalid, await_rewrites, database, number};
use crate::{
    BlockingClient, BlockingTransaction, Bytes, MAX_KEY_BYTES,
    recipes::{
        RecipeError,
        saga::{MAX_DATA_BYTES, Saga, SagaBuilder, SagaState, StepContext, StepError},
    },
};

type Builder = SagaBuilder<BlockingClient>;

fn builder(db: &BlockingClient) -> Builder {
    Saga::builder(db, "a").lease(LONG).backoff(SHORT, SHORT)
}

fn append(tx: &mut BlockingTransaction, word: &str) -> Result<(), StepError> {
    let log = tx.get_for_update("log")?.unwrap_or_default();
    Ok(tx.put("log", [&log, word.as_bytes(), b" "].concat())?)
}

fn log(db: &BlockingClient) -> Bytes {
    db.get("log").unwrap().map(|row| row.value).unwrap_or_default()
}

/// Adds a step that logs its name, and a compensation that logs the output of the step.
fn logged(builder: Builder, name: &'static str) -> Builder {
    let builder = builder.transaction_step(name, move |tx, _| append(tx, name).map(|()| name));
    undone(builder, name)
}

fn undone(builder: Builder, name: &'static str) -> Builder {
    builder.transaction_compensation(move |tx, step| {
        let output = step.output(name).map_or("unknown", |it| str::from_utf8(it).unwrap());
        append(tx, &format!("-{output}"))
    })
}

/// Returns the log of a saga whose external third step runs `action`, and which compensates.
fn log_after_failure(action: fn(StepContext) -> Result<Vec<u8>, StepError>) -> (Bytes, String) {
    let db = database();
    let saga = logged(builder(&db).max_attempts(3), "one").external_step("plain", |_| Ok(""));
    let saga = logged(saga, "two").external_step("three", action);
    let saga = logged(undone(saga, "three"), "four").build().unwrap();
    saga.start("id", "").unwrap();
    let status = saga.run("id").unwrap();
    assert_eq!(status.state, SagaState::Compensated);
    (log(&db), status.failure.unwrap())
}

#[test]
fn saga_starts_once_and_passes_outputs_on() {
    let db = database();
    let saga = logged(builder(&db), "one")
        .external_step("two", |step| Ok([&step.input()[..], step.output("one").unwrap()].concat()))
        .external_step("key", |step| Ok(step.idempotency_key().to_owned()));
    let saga = saga.build().unwrap();
    saga.start_in(&mut db.begin(), "id", "rolled back").unwrap();
    assert!(matches!(saga.run("id"), Err(RecipeError::SagaNotFound { .. })));
    assert_eq!([(); 2].map(|()| saga.start("id", "in").unwrap()), [true, false]);
    assert_invalid(saga.start("id", "other"), "another input");
    assert!(matches!(saga.remove("id"), Err(RecipeError::SagaUnfinished { .. })));

    let status = saga.run("id").unwrap();
    assert_eq!((status.state, &status.step), (SagaState::Completed, &None));
    assert_eq!(status.outputs[1], ("two".to_owned(), "inone".into()));
    assert_eq!((saga.start("id", "in"), saga.run("id")), (Ok(false), Ok(status.clone())));
    assert_eq!((log(&db), saga.run_next(SHORT)), ("one ".into(), Ok(None)));

    assert_eq!([(); 2].map(|()| saga.remove("id").unwrap()), [true, false]);
    assert_eq!(db.scan_prefix("a").all().unwrap(), []);
    saga.start("id", "in").unwrap();
    assert_ne!(saga.run("id").unwrap().outputs[2], status.outputs[2]);
}

#[test]
fn refused_step_compensates_the_earlier_ones_in_reverse() {
    let (log, failure) = log_after_failure(|_| Err(StepError::permanent("declined")));
    assert_eq!((log, failure.as_str()), ("one two -two -one ".into(), "three: declined"));
}

#[test]
fn step_that_may_have_had_its_effect_is_compensated_too() {
    let actions: [fn(StepContext) -> _; 3] = [
        |step| Err(StepError::transient(format!("timeout {}", step.attempt()))),
        |step| match step.attempt() {
            1 => Err(StepError::transient("timeout")),
            _ => Err(StepError::permanent("declined")),
        },
        |_| Ok(vec![0; MAX_DATA_BYTES + 1]),
    ];
    for (action, cause) in actions.into_iter().zip(["timeout 3", "declined", "65537 bytes"]) {
        let (log, failure) = log_after_failure(action);
        assert_eq!(log, "one two -unknown -two -one ");
        assert!(failure.contains(cause), "{failure}");
    }
}

#[test]
fn failed_transaction_is_rolled_back_and_not_compensated() {
    let db = database();
    let saga = logged(builder(&db), "one").transaction_step("two", |tx, step| {
        append(tx, "two")?;
        if step.attempt() == 1 {
            return Err(StepError::transient("busy"));
        }
        tx.insert("log", "it exists")?;
        Ok("two")
    });
    let saga = undone(saga, "two").build().unwrap();
    saga.start("id", "").unwrap();
    assert_eq!(saga.run("id").unwrap().state, SagaState::Compensated);
    assert_eq!(log(&db), "one -one ");
}

#[test]
fn invalid_expiry_fails_a_step_for_good() {
    let db = database();
    let saga = builder(&db).transaction_step("one", |tx, _| {
        tx.put_expiring(vec![b'k'; MAX_KEY_BYTES], "", LONG)?;
        Ok("")
    });
    let saga = saga.build().unwrap();
    saga.start("id", "").unwrap();
    assert_eq!(saga.run_next(LONG).unwrap().unwrap().state, SagaState::Compensated);
}

#[test]
fn failing_compensation_is_visible_and_retried_without_a_limit() {
    let db = database();
    let saga = builder(&db)
        .max_attempts(1)
        .external_step("one", |_| Ok(""))
        .external_compensation(|step| {
            assert_eq!(step.idempotency_key(), format!("{}-undo", step.action_key()));
            if step.attempt() < 4 { Err(StepError::permanent("down")) } else { Ok(()) }
        })
        .external_step("two", |_| Err::<&str, _>(StepError::permanent("declined")));
    let saga = saga.build().unwrap();
    saga.start("id", "").unwrap();
    let paused = saga.run_next(LONG).unwrap().unwrap();
    assert_eq!((paused.state, paused.attempts), (SagaState::Compensating, 1));
    assert_eq!([&paused.step, &paused.last_error], [&Some("one".into()), &Some("down".into())]);
    assert_eq!(saga.unfinished(9).unwrap(), [paused]);
    assert_eq!(saga.run("id").unwrap().state, SagaState::Compensated);
    assert_eq!(saga.unfinished(9).unwrap(), []);
}

#[test]
fn paused_saga_is_not_taken_before_its_time() {
    let db = database();
    let saga = builder(&db).backoff(LONG, LONG);
    let saga = saga.external_step("one", |_| Err::<&str, _>(StepError::transient("down")));
    let saga = saga.build().unwrap();
    saga.start("id", "").unwrap();
    assert_eq!(saga.run_next(Duration::ZERO).unwrap().unwrap().attempts, 1);
    assert_eq!(saga.run_next(SHORT), Ok(None));
}

#[test]
fn stale_runner_is_fenced() {
    let db = database();
    let define = |lease, first: Arc<dyn Fn() -> &'static str + Send + Sync>| {
        let saga = builder(&db).lease(lease).max_renewal(Duration::ZERO);
        let saga = saga.external_step("one", move |_| Ok(first()));
        logged(saga, "two").build().unwrap()
    };
    let successor = define(LONG, Arc::new(|| "of the successor"));
    let (sender, finished) = mpsc::channel();
    // The action of the stale runner lasts until its successor has finished the saga.
    let action = move || sender.send(successor.run("id").unwrap()).map(|()| "stale").unwrap();
    let stale = define(SHORT, Arc::new(action));
    stale.start("id", "").unwrap();
    let status = stale.run("id").unwrap();
    assert_eq!(status, finished.recv().unwrap());
    assert_eq!((&status.outputs[0].1, log(&db)), (&"of the successor".into(), "two ".into()));
}

#[test]
fn runner_renews_its_lease_while_an_action_blocks_its_thread() {
    let db = database();
    let observer = db.clone();
    let action = move |_| Ok(await_rewrites(&observer, "a\0ssid").to_string());
    let saga = builder(&db).lease(SHORT).external_step("slow", action).build().unwrap();
    saga.start("id", "").unwrap();
    let status = saga.run("id").unwrap();
    assert_eq!((status.state, &status.outputs[0].1), (SagaState::Completed, &"true".into()));
    assert_eq!(db.scan_prefix("a\0su").all().unwrap(), []);
}

#[test]
fn runner_takes_over_from_an_action_that_hangs_beyond_its_renewals() {
    let db = database();
    let successor = builder(&db).external_step("one", |_| Ok("")).build().unwrap();
    let hang = move |_| Ok(successor.run("id").map(|_| "late")?);
    let hanging = builder(&db).lease(SHORT).max_renewal(5 * SHORT).external_step("one", hang);
    let hanging = hanging.build().unwrap();
    hanging.start("id", "").unwrap();
    assert_eq!(hanging.run("id").unwrap().outputs[0].1, "");
}

#[test]
fn concurrent_runners_commit_each_transaction_once() {
    const SAGAS: i64 = 20;
    let db = database();
    let count = |key| move |tx: &mut BlockingTransaction, _| Ok(tx.add(key, 1).map(|()| "")?);
    let saga = builder(&db).lease(SHORT).transaction_step("one", count("one"));
    let saga = saga.external_step("two", |_| Ok("")).transaction_step("three", count("three"));
    let saga = saga.build().unwrap();
    let ids: Vec<_> = (0..SAGAS).map(|id| format!("{id:02}")).collect();
    ids.iter().for_each(|id| assert!(saga.start(id, "").unwrap()));
    thread::scope(|scope| {
        for _ in 0..2 {
            scope.spawn(|| ids.iter().for_each(|id| drop(saga.run(id).unwrap())));
            scope.spawn(|| while saga.run_next(SHORT).unwrap().is_some() {});
        }
    });
    assert_eq!([number(&db, "one"), number(&db, "three")], [SAGAS; 2]);
    let listed = saga.list(Some("04"), 3).unwrap().into_iter().map(|saga| (saga.id, saga.state));
    assert!(listed.eq(["05", "06", "07"].map(|id| (id.to_owned(), SagaState::Completed))));
}

#[test]
fn changed_definition_is_refused_and_holds_back_no_other_saga() {
    let db = database();
    let old = logged(builder(&db), "one").build().unwrap();
    old.start("old", "").unwrap();
    let changes = [
        (logged(builder(&db), "uno"), "step 1 was \"one\" (transaction, with compensation), and"),
        (logged(logged(builder(&db), "one"), "two"), "step 2 was absent"),
        (builder(&db).external_step("one", |_| Ok("")), "is \"one\" (external, without"),
    ];
    for (new, difference) in changes {
        let new = new.build().unwrap();
        let error = new.run("old").unwrap_err();
        assert!(error.to_string().contains(difference), "{error}");
        new.start("new", "").unwrap();
        assert_eq!(new.run_next(LONG).unwrap().unwrap().id, "new");
        assert_eq!(new.run_next(LONG), Err(error));
        new.remove("new").unwrap();
    }
    assert_eq!(old.run("old").unwrap().state, SagaState::Completed);
}

#[test]
fn invalid_definitions_and_inputs_are_refused() {
    let db = database();
    let one = || logged(builder(&db), "one");
    assert_invalid(builder(&db).build(), "0 steps");
    assert_invalid(logged(one(), "one").build(), "two steps are named \"one\"");
    assert_invalid(logged(one(), "").build(), "the name of a step");
    assert_invalid(undone(one(), "one").build(), "does not directly follow");
    assert_invalid(undone(builder(&db), "one").build(), "does not directly follow");
    assert_invalid(one().max_attempts(0).build(), "limit of attempts");
    assert_invalid(one().lease(Duration::ZERO).build(), "the lease");
    let saga = one().build().unwrap();
    assert_invalid(saga.start("", ""), "the id");
    assert_invalid(saga.start("id", vec![0; MAX_DATA_BYTES + 1]), "the input");
    assert_eq!(saga.status("id"), Ok(None));
}
