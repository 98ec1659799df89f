//! Wakes the driver for the first renewal of a snapshot.

use tokio::sync::Notify;

use crate::FirstRenewal;

/// Tells the driver that snapshots were opened.
#[derive(Debug, Default)]
pub(crate) struct OpenedSnapshots {
    at_once: Notify,
    deferred: Notify,
}

impl OpenedSnapshots {
    pub(super) fn of(&self, renewal: FirstRenewal) -> &Notify {
        match renewal {
            FirstRenewal::AtOnce => &self.at_once,
            FirstRenewal::Deferred => &self.deferred,
        }
    }
}
