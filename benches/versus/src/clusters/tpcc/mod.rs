//! TPC-C on PostgreSQL, with the population, the terminals and the audit of `palisade-tpcc`.

mod check;
mod columns;
mod load;
mod new_order;
mod session;
mod statements;

use palisade_load::{Cause, Scenario};
use palisade_tpcc::{Terminals, spec::Terminal};

pub(super) use check::check;
pub(super) use load::load;
use session::Session;

/// A run in which each terminal has its own connection to the primary.
pub(super) struct PostgresTpcc {
    server: String,
    terminals: Terminals,
}

impl PostgresTpcc {
    pub(super) fn new(server: &str, terminals: Terminals) -> Self {
        Self { server: server.to_owned(), terminals }
    }
}

impl Scenario for PostgresTpcc {
    type Local = ();
    type Session = Terminal<Session>;

    async fn connect(&self) -> Result<(), Cause> {
        Ok(())
    }

    async fn session(&self, (): &(), client: u32) -> Result<Self::Session, Cause> {
        Ok(self.terminals.connect(client, Session::connect(&self.server).await?))
    }
}
