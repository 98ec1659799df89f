//! The connection over which a command reads and changes users and roles.

use std::time::Duration;

use palisade_access::{LoginMethod, Policy, PolicyChange};
use palisade_client::{Client, ClientOptions};
use serde_json::json;

use crate::{
    Failure,
    connection::Connection,
    failed,
    output::{Output, print_error},
};

const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) struct Administrator {
    pub(super) client: Client,
    pub(super) output: Output,
}

impl Administrator {
    /// Connects, and warns if users have no effect in the cluster.
    pub(super) async fn connect(connection: &Connection, output: Output) -> Result<Self, Failure> {
        let client = connection.open().await?.with_timeout(ClientOptions::default().timeout);
        if client.internal().whoami().await.map_err(failed)?.method == LoginMethod::Open {
            print_error(format_args!(
                "warning: the cluster has no secret, so every client may do everything. Users \
                 and roles need secret_file and [tls] on all nodes"
            ));
        } else if !client.internal().uses_tls() {
            print_error(format_args!(
                "warning: this connection has no TLS. Users can log in only at nodes with [tls]"
            ));
        }
        Ok(Self { client, output })
    }

    pub(super) async fn policy(&self) -> Result<Policy, Failure> {
        self.client.internal().policy().await.map_err(failed)
    }

    /// Applies all changes or none, and prints the result.
    pub(super) async fn change(&self, changes: Vec<PolicyChange>) -> Result<(), Failure> {
        self.apply(&changes).await?;
        self.print(&changes)
    }

    /// Applies all changes or none, and returns the number of the new policy.
    pub(super) async fn apply(&self, changes: &[PolicyChange]) -> Result<u64, Failure> {
        let number =
            self.client.internal().change_policy(changes.to_vec()).await.map_err(failed)?;
        if !self.client.internal().wait_for_policy(number, CONFIRMATION_TIMEOUT).await {
            print_error(format_args!(
                "warning: not all nodes have confirmed the change. One that is cut off may apply \
                 the old rights for up to 10 s"
            ));
        }
        Ok(number)
    }

    pub(super) fn print(&self, applied: &[PolicyChange]) -> Result<(), Failure> {
        let described: Vec<_> = applied.iter().map(ToString::to_string).collect();
        self.output.result("OK", &json!({ "changes": described }))
    }
}
