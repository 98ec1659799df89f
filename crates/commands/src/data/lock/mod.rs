//! `palisade lock`.
//!
//! ```text
//! palisade lock ── orders, through a pipe ──▶ palisade supervise ──▶ COMMAND ──▶ its children
//! ```
//!
//! This process holds the lock, and keeps sending the time until which its lease is valid. The
//! [`supervisor`] ends the command when that time comes or the pipe closes. So the command
//! also ends if this process is suspended or killed. All stay in the caller's process group, so the
//! command can use the terminal.

mod descendants;
mod forwarding;
mod order;
mod supervised;
pub(crate) mod supervisor;

use std::{ffi::OsString, future::pending, time::Duration};

use clap::Args;
use palisade::{
    Client, ClientError, Rejection,
    recipes::{
        RecipeError, SharedLease,
        lock::{Lock, LockGuard},
    },
};
use serde_json::json;
use tokio::time::{interval, sleep, timeout};

use self::{
    forwarding::Forwarding,
    order::Order,
    supervised::Supervised,
    supervisor::{LOST, status_of_signal},
};
use crate::{
    Failure,
    database::{Access, Database},
    failed, lifetime,
    output::{Output, print_error},
    usage,
};

/// The exit status if the lock is not free in time: `EX_TEMPFAIL` of `sysexits.h`.
const BUSY: u8 = 75;

/// A wait that lasts this long is reported.
const NOTICE_AFTER: Duration = Duration::from_secs(1);

/// A lease that is not revoked expires, so the program does not wait long for that.
const REVOKE_TIMEOUT: Duration = Duration::from_secs(3);

/// The command has this part of the time to live between SIGTERM and SIGKILL.
const GRACES_PER_TTL: u32 = 5;

/// The supervisor receives the validity of the lease this often in one time to live.
const ORDERS_PER_TTL: u32 = 20;

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// The name of the lock
    name: String,
    /// The program and its arguments. $PALISADE_LOCK_TOKEN is its fencing token
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
    /// For how long the lock outlasts a holder that has died or is cut off
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = lifetime::parse)]
    ttl: Duration,
    /// Give up with exit status 75 after this time, such as 30s, or 0 for at once [default: never]
    #[arg(long, value_name = "DURATION", value_parser = humantime::parse_duration)]
    wait: Option<Duration>,
    #[command(flatten)]
    database: Database,
    #[command(flatten)]
    output: Output,
}

pub(crate) async fn run(arguments: Arguments) -> Result<(), Failure> {
    let work = async |client: &Client| {
        let lock = Lock::new(client, &arguments.name).map_err(usage)?;
        let lease = match client.lease(arguments.ttl).await {
            Err(ClientError::InvalidExpiry(cause)) => return Err(usage(format!("--ttl: {cause}"))),
            lease => SharedLease::from(lease.map_err(failed)?),
        };
        let status = arguments.run_with_lock(&lock, &lease).await;
        // The process ends before any work in the background would.
        match client.with_timeout(REVOKE_TIMEOUT).revoke_lease(lease.id()).await {
            // Some users may not revoke leases.
            Ok(()) | Err(ClientError::Rejected(Rejection::NotPermitted)) => {}
            Err(error) => {
                print_error(format_args!("warning: the lease stays until it expires: {error}"));
            }
        }
        status
    };
    Failure::of_status(arguments.database.with(Access::Write, work).await?)
}

impl Arguments {
    async fn run_with_lock(&self, lock: &Lock, lease: &SharedLease) -> Result<u8, Failure> {
        let mut signals = Forwarding::catch()?;
        let acquired = tokio::select! {
            biased;
            signal = signals.next() => return Ok(status_of_signal(signal.number)),
            acquired = self.acquire(lock, lease.clone()) => acquired.map_err(failed)?,
        };
        let Some(guard) = acquired else {
            print_error(format_args!("error: another process holds the lock {:?}", self.name));
            return Ok(BUSY);
        };
        let status = self.run_command(&guard, &mut signals).await?;
        if status == LOST {
            // The cluster may be out of reach, and the lock may be another's.
            let _ = timeout(REVOKE_TIMEOUT, guard.release()).await;
            return Ok(LOST);
        }
        let released = tokio::select! {
            biased;
            released = guard.release() => released,
            // The end of the lease frees the lock.
            _ = signals.next() => Ok(()),
        };
        match released {
            Err(RecipeError::Lost) => {
                print_error(format_args!(
                    "error: the lock was lost, perhaps before the command had ended"
                ));
                return Ok(LOST);
            }
            Err(error) => print_error(format_args!("warning: the release has failed: {error}")),
            Ok(()) => {}
        }
        Ok(status)
    }

    async fn acquire(
        &self,
        lock: &Lock,
        lease: SharedLease,
    ) -> Result<Option<LockGuard>, RecipeError> {
        let notice = async {
            sleep(NOTICE_AFTER).await;
            print_error(format_args!("waiting for the lock {:?}", self.name));
            pending().await
        };
        let acquired = async {
            match self.wait {
                Some(limit) => lock.acquire_within(lease, limit).await,
                None => lock.acquire(lease).await.map(Some),
            }
        };
        tokio::select! {
            acquired = acquired => acquired,
            never = notice => never,
        }
    }

    /// Runs the command to its end, and returns the exit status.
    async fn run_command(
        &self,
        guard: &LockGuard,
        signals: &mut Forwarding,
    ) -> Result<u8, Failure> {
        // A string, because many readers of JSON keep only 53 bits of a number.
        let token = guard.fence().token().to_string();
        if self.output.json {
            self.output.result_beside_data("", &json!({ "lock": self.name, "token": token }));
        }
        let variables = [("PALISADE_LOCK_NAME", &*self.name), ("PALISADE_LOCK_TOKEN", &*token)];
        let mut command = Supervised::start(&self.command, variables, self.ttl / GRACES_PER_TTL)?;
        let (mut lost, mut is_lost) = (guard.lost(), false);
        let mut sent_until = None;
        let mut ticks = interval(self.ttl / ORDERS_PER_TTL);
        loop {
            tokio::select! {
                biased;
                status = command.ended() => return status,
                result = &mut lost, if !is_lost => {
                    if let Err(error) = result {
                        print_error(format_args!("error: the lock can't be watched: {error}"));
                    }
                    is_lost = true;
                    command.send(Order::Terminate);
                }
                _ = ticks.tick() => {
                    // An instant omits a suspend, so a second conversion would add that time.
                    let until = guard.valid_until();
                    if sent_until.replace(until) != Some(until) {
                        command.send(Order::run_until(until));
                    }
                }
                signal = signals.next() => command.send(match signal.is_from_keyboard {
                    true => Order::GroupSignal(signal.number),
                    false => Order::Signal(signal.number),
                }),
            }
        }
    }
}
