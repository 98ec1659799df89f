//! The client through which the sessions of one thread and one token reach the store.

use std::{
    cell::OnceCell,
    rc::{Rc, Weak},
    time::Duration,
};

use palisade_client::{Client, ClientError, UsersError};
use palisade_sql::{Code, Error, Store};
use tokio::{
    task::{AbortHandle, spawn_local},
    time::{sleep, timeout},
};

/// The time between two checks of the token, and of the data.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// How long a client stays connected after the last connection that has used it.
const LINGER: Duration = Duration::from_secs(10);

/// How long a shutdown waits for the nodes to receive a rollback.
const DELIVERY_TIMEOUT: Duration = Duration::from_millis(500);

#[derive(Debug)]
pub(crate) struct Account {
    /// Unlike that of the store, it outlasts a restore.
    pub(crate) client: Client,
    pub(crate) store: Rc<Store>,
    /// Set once the cluster has refused the token for good, or a restore has begun.
    refusal: OnceCell<Error>,
    /// The task that keeps the busy advisory locks of the store.
    lock_keeper: AbortHandle,
}

impl Drop for Account {
    fn drop(&mut self) {
        self.lock_keeper.abort();
    }
}

impl Account {
    pub(crate) fn new(client: Client, store: Store, has_token: bool) -> Rc<Self> {
        let (store, refusal) = (Rc::new(store), OnceCell::new());
        let kept = store.clone();
        let lock_keeper =
            spawn_local(async move { kept.keep_advisory_locks().await }).abort_handle();
        let account = Rc::new(Self { client, store, refusal, lock_keeper });
        spawn_local(check_data(Rc::downgrade(&account)));
        spawn_local(maintain_statistics(Rc::downgrade(&account)));
        if has_token {
            spawn_local(check_token(Rc::downgrade(&account)));
        }
        account
    }

    /// Returns the error that ends its sessions, if there is one.
    pub(crate) fn refusal(&self) -> Option<Error> {
        self.refusal.get().cloned()
    }

    /// Asks the store whether a restore has begun, which ends the sessions.
    pub(crate) async fn check_data(&self) -> Result<(), Error> {
        let checked = self.store.check_data().await;
        if let Err(error) = &checked
            && error.code == Code::AdminShutdown
        {
            self.refusal.get_or_init(|| error.clone());
        }
        checked
    }

    /// Waits for a round trip to each node, behind the rollbacks that nothing else awaits.
    pub(crate) async fn deliver_rollbacks(&self) {
        _ = timeout(DELIVERY_TIMEOUT, self.client.internal().status()).await;
    }

    /// Keeps the client after a connection has ended, because it still has to release its locks.
    pub(crate) fn linger(self: Rc<Self>) {
        spawn_local(async move {
            sleep(LINGER).await;
            drop(self);
        });
    }
}

/// Each request fails after a restore, but a pool must also learn of the end of its idle sessions.
async fn check_data(account: Weak<Account>) {
    loop {
        sleep(CHECK_INTERVAL).await;
        let Some(account) = account.upgrade() else { return };
        // Each further refusal would be a line in the audit log.
        if let Err(error) = account.check_data().await
            && matches!(error.code, Code::AdminShutdown | Code::InsufficientPrivilege)
        {
            return;
        }
    }
}

async fn maintain_statistics(account: Weak<Account>) {
    loop {
        sleep(CHECK_INTERVAL).await;
        match account.upgrade().filter(|account| account.refusal().is_none()) {
            Some(account) => account.store.maintain_statistics().await,
            None => return,
        }
    }
}

/// The store refuses each request of a removed user, but a statement need not make any.
async fn check_token(account: Weak<Account>) {
    loop {
        sleep(CHECK_INTERVAL).await;
        let Some(account) = account.upgrade() else { return };
        if let Err(UsersError::Client(error @ ClientError::LoginRefused { .. })) =
            account.client.internal().whoami().await
            && !error.is_retryable()
        {
            let message = format!("terminating connection because its login has ended: {error}");
            account.refusal.get_or_init(|| Error::new(Code::InvalidAuthorization, message));
            return;
        }
    }
}
