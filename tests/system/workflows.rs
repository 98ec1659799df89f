//! Queues, outboxes and sagas, with processes that are killed.

use std::{
    collections::BTreeSet,
    env, fs,
    io::{BufRead, BufReader, Write},
    os::unix::process::ExitStatusExt,
    path::{Path, PathBuf},
    process::Stdio,
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering},
    },
    thread,
    time::Duration,
};

use palisade::{
    BlockingTransaction, Client,
    recipes::{
        RecipeError,
        outbox::{Event, Inbox, Outbox},
        queue::Queue,
        saga::{Saga, SagaState, StepContext, StepError},
    },
};

use crate::support::{
    run,
    secure::{self, Grants},
    this_test,
};

/// Only a test that fails waits this long.
const PATIENCE: Duration = Duration::from_secs(120);
const SHORT: Duration = Duration::from_millis(1);

/// The directory, the id of the saga and the number of the point at which a child stops.
const CHILD: &str = "PALISADE_WORKFLOW_CHILD";
const STOPPED: &str = "the child has stopped";

/// A program that runs one saga, and relays the events of its transactions.
#[derive(Clone)]
struct Shop {
    dir: PathBuf,
    id: String,
    /// The points that it passes before it stops.
    points_left: Arc<AtomicI64>,
}

impl Shop {
    fn new(dir: &Path, id: &str, points: i64) -> Self {
        Self { dir: dir.to_owned(), id: id.to_owned(), points_left: Arc::new(points.into()) }
    }

    #[expect(clippy::print_stdout, reason = "reports to the parent")]
    fn point(&self) {
        if self.points_left.fetch_sub(1, Ordering::Relaxed) == 0 {
            println!("\n{STOPPED}");
            thread::sleep(PATIENCE);
            panic!("the parent has not killed this process");
        }
    }

    /// Sends a request to another system, which is a file.
    fn request(&self, system: &str, key: &str, word: &str) {
        self.point();
        let path = self.dir.join(format!("{}.{system}", self.id));
        let mut file = fs::File::options().create(true).append(true).open(path).unwrap();
        file.write_all(format!("{key} {word}\n").as_bytes()).unwrap();
        self.point();
    }

    /// Returns the requests that a system has applied: the first one with each key.
    fn applied(&self, system: &str) -> String {
        let text = fs::read_to_string(self.dir.join(format!("{}.{system}", self.id))).unwrap();
        let (requests, mut keys) =
            (text.lines().filter_map(|line| line.split_once(' ')), BTreeSet::new());
        let first = requests.filter(|(key, _)| keys.insert(*key)).map(|(_, word)| word);
        first.collect::<Vec<_>>().join(" ")
    }

    /// Runs to the end, and returns the state of the saga.
    fn work(&self) -> Result<SagaState, palisade::Error> {
        let db = palisade::open_blocking(&format!("file:{}", self.dir.join("db").display()))?;
        let db = db.with_timeout(PATIENCE);
        let outbox = Outbox::new(&db, "events")?.with_lease(SHORT)?;
        // An event has a new key in each attempt, so a second commit would be visible.
        let record = |word: &'static str| {
            let (shop, outbox) = (self.clone(), outbox.clone());
            move |tx: &mut BlockingTransaction, step: StepContext| {
                shop.point();
                outbox.add_in(
                    tx,
                    format!("{}/{}", step.idempotency_key(), step.attempt()),
                    word,
                )?;
                shop.point();
                if word == "ship" && step.id().starts_with("refused") {
                    return Err(StepError::permanent("sold out"));
                }
                Ok(())
            }
        };
        let call = |word: &'static str| {
            let shop = self.clone();
            move |step: StepContext| {
                shop.request("bank", step.idempotency_key(), word);
                Ok(())
            }
        };
        let (reserve, charge, ship) = (record("reserve"), call("charge"), record("ship"));
        let saga = Saga::builder(&db, "orders")
            .lease(SHORT)
            .transaction_step("reserve", move |tx, step| reserve(tx, step).map(|()| ""))
            .transaction_compensation(record("cancel"))
            .external_step("charge", move |step| charge(step).map(|()| ""))
            .external_compensation(call("refund"))
            .transaction_step("ship", move |tx, step| ship(tx, step).map(|()| ""))
            .build()?;
        saga.start(&self.id, "")?;
        let state = saga.run(&self.id)?.state;
        while outbox.status()?.pending > 0 {
            outbox.deliver(PATIENCE, |Event { key, payload, .. }| {
                self.request("mail", str::from_utf8(&key)?, str::from_utf8(&payload)?);
                Ok::<_, std::str::Utf8Error>(())
            })?;
        }
        Ok(state)
    }
}

/// Runs a shop in a child, and kills it at a point. Returns false if it has ended before.
fn kill_at(dir: &Path, id: &str, point: i64) -> bool {
    let order = format!("{id} {point} {}", dir.display());
    let mut child = this_test().env(CHILD, order).stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let has_stopped = lines.any(|line| line.unwrap() == STOPPED);
    if has_stopped {
        child.kill().unwrap();
    }
    let status = child.wait().unwrap();
    assert!(if has_stopped { status.signal() == Some(9) } else { status.success() }, "{status}");
    has_stopped
}

#[test]
fn saga_and_outbox_survive_a_kill_at_each_step() {
    if let Ok(order) = env::var(CHILD) {
        let [id, point, dir] = order.splitn(3, ' ').collect::<Vec<_>>()[..] else { panic!() };
        Shop::new(Path::new(dir), id, point.parse().unwrap()).work().unwrap();
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    // A point lies before and after the effect of each action, compensation and delivery.
    for (name, points, state, bank, mail) in [
        ("accepted", 10, SagaState::Completed, "charge", "reserve ship"),
        ("refused", 14, SagaState::Compensated, "charge refund", "reserve cancel"),
    ] {
        for point in 0..=points {
            let shop = Shop::new(dir.path(), &format!("{name}{point}"), i64::MAX);
            assert_eq!(kill_at(dir.path(), &shop.id, point), point < points, "{}", shop.id);
            assert_eq!(shop.work().unwrap(), state, "{}", shop.id);
            assert_eq!([shop.applied("bank"), shop.applied("mail")], [bank, mail], "{}", shop.id);
        }
    }
}

const JOBS: i64 = 30;

async fn number(db: &Client, key: &str) -> i64 {
    let row = db.get(key).await.unwrap();
    row.map_or(0, |row| i64::from_be_bytes(row.value[..].try_into().unwrap()))
}

/// Turns messages into sagas, those into events, and those into a count. Ends when all are counted.
async fn pass_jobs_on(db: Client) -> Result<(), RecipeError> {
    let (queue, inbox) = (Queue::new(&db, "m/jobs")?, Inbox::new(&db, "m/jobs")?);
    let outbox = Outbox::new(&db, "m/jobs")?;
    let events = outbox.clone();
    let saga = Saga::builder(&db, "m/jobs").transaction_step("report", move |tx, step| {
        let events = events.clone();
        Box::pin(async move { Ok(events.add_in(tx, step.id(), "").await.map(|_| "")?) })
    });
    let saga = saga.build()?;
    let count = |event: Event| {
        let (inbox, key) = (&inbox, event.key);
        db.transact(async move |tx| {
            let is_new = inbox.accept_in(tx, key).await?;
            Ok::<_, RecipeError>(tx.add("m/count", is_new.into())?)
        })
    };
    while number(&db, "m/count").await < JOBS {
        if let Some(job) = queue.receive_waiting(PATIENCE, SHORT * 20).await? {
            let (id, saga, queue) = (job.id.to_string(), &saga, &queue);
            let start = async move |tx: &mut palisade::Transaction| {
                assert!(saga.start_in(tx, &id, job.payload).await?);
                queue.acknowledge_in(tx, job.receipt).await
            };
            db.transact(start).await?;
        }
        saga.run_next(SHORT).await?;
        outbox.deliver(SHORT, count).await?;
    }
    Ok(())
}

#[test]
fn workflows_of_a_user_with_a_prefix_continue_when_a_node_dies() {
    run(async {
        let (mut cluster, admin) = secure::start().await;
        let own = Grants { read: &["m/"], write: &["m/"], ..Grants::NONE };
        let db = secure::user(&cluster, &admin, "ann", own).await.with_timeout(PATIENCE);
        let workers = [(); 3].map(|()| tokio::spawn(pass_jobs_on(db.clone())));
        let queue = Queue::new(&db, "m/jobs").unwrap();
        for job in 0..JOBS {
            queue.send(job.to_string()).await.unwrap();
            if job == JOBS / 2 {
                cluster.kill(0).unwrap();
            }
        }
        for worker in workers {
            worker.await.unwrap().unwrap();
        }
        assert_eq!(number(&db, "m/count").await, JOBS);
        assert_eq!(queue.counts().await.unwrap(), Default::default());
    });
}
