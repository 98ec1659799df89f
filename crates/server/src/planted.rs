//! Faults that a test's configuration plants in a node. Without the feature `planted-faults` a
//! node knows none, and refuses a configuration that names one.

use palisade_replication::Planted;
use palisade_shard::TestFault;

use crate::Config;

/// A fault to plant. One with a number is a key, which the configuration reads with underscores.
#[cfg(feature = "planted-faults")]
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FaultConfig {
    /// Reads return the version before the newest.
    StaleReads,
    /// A restart forgets this many of the last entries of every group.
    #[serde(rename = "forget_on_restart")]
    ForgetOnRestart(usize),
    /// Every lock request is granted, even if other transactions hold the lock.
    IgnoreLocks,
    /// Current reads do not wait for pending writes.
    IgnorePendingWrites,
    /// Every sync of a shard's log after this many fails.
    #[serde(rename = "fail_sync_after")]
    FailSyncAfter(u64),
}

#[allow(clippy::unused_self, reason = "it is read only with the feature")]
impl Config {
    /// Returns the rule that the node's shards break.
    pub(crate) fn planted(&self) -> Planted<TestFault> {
        #[cfg(feature = "planted-faults")]
        if let Some(fault) = self.planted_fault {
            return match fault {
                FaultConfig::StaleReads => Planted::new(TestFault::StaleReads),
                FaultConfig::ForgetOnRestart(entries) => {
                    Planted::new(TestFault::ForgetOnRestart { entries })
                }
                FaultConfig::IgnoreLocks => {
                    Planted::new(TestFault::Txn(palisade_shard::TxnFault::IgnoreLocks))
                }
                FaultConfig::IgnorePendingWrites => Planted::new(TestFault::IgnorePendingWrites),
                FaultConfig::FailSyncAfter(_) => Planted::default(),
            };
        }
        Planted::default()
    }

    /// Returns the number of syncs after which all others fail.
    pub(crate) fn fails_after_syncs(&self) -> Option<u64> {
        #[cfg(feature = "planted-faults")]
        if let Some(FaultConfig::FailSyncAfter(syncs)) = self.planted_fault {
            return Some(syncs);
        }
        None
    }
}
