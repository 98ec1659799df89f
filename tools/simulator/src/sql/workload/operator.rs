//! The operator: creates the tables, makes backups and restores them, and audits at the end.
//!
//! It repeats each step until that succeeds. The backups are production's, in real files.

use std::path::{Path, PathBuf};

use palisade_backup::{BackupError, create, restore};

use super::{
    audit,
    connection::{Connection, Result, SERIALIZABLE},
    history::Backup,
    lists, schema,
    sessions::log_in,
    state::Workload,
    thread::Thread,
    tickets,
};

const EXPECTED_ERRORS: &str = "backups and restores fail only because of a fault";

/// The pause before a backup or a restore is repeated.
const RETRY_PAUSE_US: u64 = 100_000;

/// The longest pause before a backup, and between it and its restore.
const MAX_PAUSE_US: u64 = 3_000_000;

/// The time after the faults in which the sessions' last transactions usually end.
const SETTLING_US: u64 = 500_000;

pub(crate) async fn run_operator(thread: Thread, mut random: fastrand::Rng) {
    while !create_tables(&thread, random.fork()).await {}
    thread.workload.history.borrow_mut().begin_epoch(None, thread.machine.now_us());
    if random.u8(0..3) == 0 && !thread.workload.has_only_planned_changes {
        run_restores(&thread, &mut random).await;
    }
    let left_us = thread.workload.end_us.saturating_sub(thread.machine.now_us());
    thread.machine.sleep_us(left_us + SETTLING_US).await;
    loop {
        let Some(mut connection) = log_in(&thread, SERIALIZABLE, random.fork()).await else {
            continue;
        };
        let result = check_at_the_end(&mut connection).await;
        connection.close().await;
        if result.is_ok() {
            return;
        }
        thread.machine.sleep_us(RETRY_PAUSE_US).await;
    }
}

/// Returns true if the tables are known to exist.
async fn create_tables(thread: &Thread, random: fastrand::Rng) -> bool {
    let Some(mut connection) = Connection::open(thread, 0, SERIALIZABLE, random).await else {
        return false;
    };
    let has_tables = schema::create_tables(&mut connection).await.is_ok();
    connection.close().await;
    has_tables
}

async fn check_at_the_end(connection: &mut Connection) -> Result<()> {
    lists::append(connection).await?;
    tickets::issue(connection).await?;
    audit::run(connection).await
}

/// Makes backups and restores one of them each time, until the faults end.
async fn run_restores(thread: &Thread, random: &mut fastrand::Rng) {
    let directory = tempfile::tempdir().expect("the backups need a temporary directory");
    let mut backups: Vec<(PathBuf, Backup)> = Vec::new();
    loop {
        thread.machine.sleep_us(random.u64(..MAX_PAUSE_US)).await;
        let path = directory.path().join(backups.len().to_string());
        let backup = back_up(thread, &path).await;
        backups.push((path, backup));
        thread.machine.sleep_us(random.u64(..MAX_PAUSE_US)).await;
        if !thread.has_time_left() {
            return;
        }
        let (path, backup) = random.choice(&backups).expect("one was just made");
        restore_from(thread, path, backup).await;
    }
}

async fn back_up(thread: &Thread, path: &Path) -> Backup {
    let Thread { machine, client, workload, .. } = thread;
    let epoch = workload.history.borrow().epoch().expect("no restore is running");
    loop {
        let start_us = machine.now_us();
        match create(client, &[], path, &[]).await {
            Ok(summary) => {
                workload.trace(format!("the operator has made a backup: {summary:?}"));
                return Backup { epoch, during_us: start_us..machine.now_us() };
            }
            Err(error) => check_error(workload, "the backup", &error),
        }
        machine.sleep_us(RETRY_PAUSE_US).await;
    }
}

async fn restore_from(thread: &Thread, path: &Path, backup: &Backup) {
    let Thread { machine, client, workload, .. } = thread;
    workload.trace(format!("the operator restores {backup:?}"));
    workload.history.borrow_mut().end_epoch();
    while let Err(error) = restore(client, &[path.to_owned()], &[], true).await {
        check_error(workload, "the restore", &error);
        machine.sleep_us(RETRY_PAUSE_US).await;
    }
    workload.trace("the restore has ended".to_owned());
    workload.history.borrow_mut().begin_epoch(Some(backup.clone()), machine.now_us());
    workload.count(|counts| counts.restores += 1);
}

/// Records an error. Another try would erase the evidence of any that is not the cluster's.
fn check_error(workload: &Workload, action: &str, error: &BackupError) {
    let detail = format!("{action} fails: {error}");
    if !matches!(error, BackupError::Client(_)) {
        workload.report(EXPECTED_ERRORS, detail.clone());
    }
    workload.trace(detail);
}
