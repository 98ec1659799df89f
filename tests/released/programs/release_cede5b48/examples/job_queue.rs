//! A queue of jobs that several workers share. A worker takes a job that no other has locked, and
//! deletes it in the same transaction as it records the result. So each job is done once, and one
//! whose worker fails is free again. For work that outlasts a transaction, use
//! `palisade::recipes::queue`.
//!
//! `cargo run -p palisade --example job_queue`
#![allow(clippy::print_stdout, reason = "it shows what it does")]

use std::thread;

use palisade::{BlockingClient, ClientError, Error, Table};

const JOBS: u32 = 40;

/// The letters to write, by the number of their job.
type Jobs = Table<u32, String, BlockingClient>;
/// The letters that were written, each with its worker.
type Results = Table<u32, (String, u32), BlockingClient>;

pub(crate) fn main() -> Result<(), Error> {
    let db = palisade::open_blocking("mem:")?;
    let jobs = Jobs::open(&db, "jobs")?;
    for job in 0..JOBS {
        jobs.put(job, &format!("a letter to customer {job}"))?;
    }
    thread::scope(|scope| {
        let start = |worker| {
            scope.spawn({
                let db = &db;
                move || work(db, worker)
            })
        };
        let workers: Vec<_> = (1..=4).map(start).collect();
        for (worker, thread) in (1..).zip(workers) {
            println!("worker {worker} has done {} jobs", thread.join().expect("it ends")?);
        }
        Ok::<_, ClientError>(())
    })?;
    assert_eq!(Results::open(&db, "results")?.rows(..).all()?.len(), JOBS as usize);
    Ok(())
}

/// Does jobs until none is left. Returns their number.
fn work(db: &BlockingClient, worker: u32) -> Result<u32, ClientError> {
    let (jobs, results) = (Jobs::open(db, "jobs")?, Results::open(db, "results")?);
    let mut done = 0;
    loop {
        let was_there = db.transact(|tx| {
            let Some((job, letter)) = jobs.rows_skip_locked(tx, ..).first()? else {
                return Ok(false);
            };
            results.insert_in(tx, job, &(letter, worker))?;
            jobs.delete_in(tx, job)?;
            Ok::<_, ClientError>(true)
        })?;
        if !was_there {
            return Ok(done);
        }
        done += 1;
    }
}
