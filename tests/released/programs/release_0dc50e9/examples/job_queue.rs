//! A queue of jobs that several workers share. A worker takes a job that no other has locked, and
//! deletes it in the same transaction as it records the result. So each job is done once, and one
//! whose worker fails is free again.
//!
//! `cargo run -p palisade --example job_queue`
#![allow(clippy::print_stdout, reason = "it shows what it does")]

use std::thread;

use palisade::{BlockingClient, BlockingTransaction, ClientError, Error};

const JOBS: usize = 40;

pub(crate) fn main() -> Result<(), Error> {
    let db = palisade::open_blocking("mem:")?;
    for job in 0..JOBS {
        db.put(format!("jobs/{job:02}"), format!("a letter to customer {job}"))?;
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
    assert_eq!(db.scan_prefix("done/").all()?.len(), JOBS);
    Ok(())
}

/// Does jobs until none is left. Returns their number.
fn work(db: &BlockingClient, worker: u32) -> Result<u32, ClientError> {
    let mut done = 0;
    loop {
        let was_there = db.run(|tx: &mut BlockingTransaction| {
            let job = tx.scan_prefix("jobs/").skip_locked().limit(1).all()?;
            let Some((key, letter)) = job.into_iter().next() else { return Ok(false) };
            let name = String::from_utf8_lossy(&key["jobs/".len()..]).into_owned();
            tx.put(
                format!("done/{name}"),
                [&letter[..], b", by ", &[b'0' + worker as u8]].concat(),
            )?;
            tx.delete(key)?;
            Ok::<_, ClientError>(true)
        })?;
        if !was_there {
            return Ok(done);
        }
        done += 1;
    }
}
