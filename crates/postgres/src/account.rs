//! The client through which the sessions of one thread and one token reach the store.

use std::{
    cell::OnceCell,
    rc::{Rc, Weak},
    time::Duration,
};

use palisade_client::{ClientError, UsersError};
use palisade_sql::{Code, Error, Store};
use tokio::{
    task::spawn_local,
    time::{sleep, timeout},
};

/// The time between two checks of a token.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// How long a client stays connected after the last connection that has used it.
const LINGER: Duration = Duration::from_secs(10);

/// How long a shutdown waits for the nodes to receive a rollback.
const DELIVERY_TIMEOUT: Duration = Duration::from_millis(500);

#[derive(Debug)]
pub(crate) struct Account {
    pub(crate) store: Rc<Store>,
    /// Set once the cluster has refused the token for good.
    refusal: OnceCell<Error>,
}

impl Account {
    pub(crate) fn new(store: Store, has_token: bool) -> Rc<Self> {
        let account = Rc::new(Self { store: Rc::new(store), refusal: OnceCell::new() });
        if has_token {
            spawn_local(check_token(Rc::downgrade(&account)));
        }
        account
    }

    /// Returns the error that ends its sessions, if the token was revoked or has expired.
    pub(crate) fn refusal(&self) -> Option<Error> {
        self.refusal.get().cloned()
    }

    /// Waits for a round trip to each node, behind the rollbacks that nothing else awaits.
    pub(crate) async fn deliver_rollbacks(&self) {
        _ = timeout(DELIVERY_TIMEOUT, self.store.client().internal().status()).await;
    }

    /// Keeps the client after a connection has ended, because it still has to release its locks.
    pub(crate) fn linger(self: Rc<Self>) {
        spawn_local(async move {
            sleep(LINGER).await;
            drop(self);
        });
    }
}

/// The store refuses each request of a removed user, but a statement need not make any.
async fn check_token(account: Weak<Account>) {
    loop {
        sleep(CHECK_INTERVAL).await;
        let Some(account) = account.upgrade() else { return };
        if let Err(UsersError::Client(error @ ClientError::LoginRefused { .. })) =
            account.store.client().internal().whoami().await
            && !error.is_retryable()
        {
            let message = format!("terminating connection because its login has ended: {error}");
            account.refusal.get_or_init(|| Error::new(Code::InvalidAuthorization, message));
            return;
        }
    }
}
