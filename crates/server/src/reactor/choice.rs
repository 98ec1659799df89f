//! Chooses the executor of a node.

use std::{fmt, io};

use palisade_wire::ExecutorStatus;
use serde::{Deserialize, Serialize};

use super::{kind::ExecutorKind, restrictions::Restrictions, thread::IdleThread};

/// The setting that chooses the executor of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ExecutorConfig {
    /// The ring if it starts, else epoll.
    #[default]
    Auto,
    /// One io_uring per shard. Needs Linux 6.1.
    Ring,
    /// The executor glommio, with three rings per shard. Needs the feature `glommio`.
    Glommio,
    /// Tokio on epoll. Needs no io_uring.
    Epoll,
}

/// The executor that a node uses, and why.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExecutorChoice {
    /// The executor.
    pub kind: ExecutorKind,
    /// The reason, as part of a sentence: "the configuration names it".
    pub reason: String,
}

impl fmt::Display for ExecutorChoice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.status().fmt(f)
    }
}

impl ExecutorChoice {
    /// Returns what a shard reports of its executor.
    pub(crate) fn status(&self) -> ExecutorStatus {
        let (name, reason) = (self.kind.to_string(), self.reason.clone());
        ExecutorStatus { name, reason, kernel_entries: 0 }
    }
}

impl ExecutorConfig {
    /// Returns the executor that a node with this many shards would use on this machine.
    ///
    /// ```
    /// use palisade_server::{ExecutorConfig, ExecutorKind};
    ///
    /// assert_eq!(ExecutorConfig::Epoll.probe(2)?.kind, ExecutorKind::Epoll);
    /// # Ok::<(), std::io::Error>(())
    /// ```
    ///
    /// # Errors
    ///
    /// No executor starts that this setting allows. The text names the cause.
    pub fn probe(self, shards: u16) -> io::Result<ExecutorChoice> {
        self.start::<()>(shards).map(|(choice, _)| choice)
    }

    /// Chooses the executor, and starts it on one thread for each shard.
    ///
    /// A trial with one ring would not do: all rings of a user share the limit of locked memory.
    ///
    /// # Errors
    ///
    /// As [`ExecutorConfig::probe`].
    pub(crate) fn start<T: Send + 'static>(
        self,
        shards: u16,
    ) -> io::Result<(ExecutorChoice, Vec<IdleThread<T>>)> {
        self.choose(|kind| {
            let threads = || (0..shards).map(|shard| IdleThread::start(kind, shard)).collect();
            if !kind.needs_io_uring() {
                return threads();
            }
            // Glommio panics without io_uring.
            let started = palisade_ring::check_io_uring().and_then(|()| threads());
            started.map_err(|error| Restrictions::read().explain(error))
        })
    }

    /// Returns the first executor that this setting allows and for which `start` succeeds.
    fn choose<T>(
        self,
        start: impl Fn(ExecutorKind) -> io::Result<T>,
    ) -> io::Result<(ExecutorChoice, T)> {
        let take = |kind, reason: &str| {
            start(kind).map(|started| (ExecutorChoice { kind, reason: reason.to_owned() }, started))
        };
        let named = |kind: ExecutorKind| {
            take(kind, "the configuration names it").map_err(|error| {
                if !kind.needs_io_uring() {
                    return error;
                }
                let advice = format!("Set `executor` to \"auto\" instead of \"{kind}\"");
                io::Error::new(error.kind(), format!("{error}. {advice}"))
            })
        };
        match self {
            Self::Ring => named(ExecutorKind::Ring),
            #[cfg(feature = "glommio")]
            Self::Glommio => named(ExecutorKind::Glommio),
            #[cfg(not(feature = "glommio"))]
            Self::Glommio => Err(io::Error::new(
                io::ErrorKind::Unsupported,
                "this program was built without the feature `glommio`. Set `executor` to \"auto\" \
                 instead of \"glommio\"",
            )),
            Self::Epoll => named(ExecutorKind::Epoll),
            Self::Auto => {
                take(ExecutorKind::Ring, "the kernel has what it needs").or_else(|error| {
                    take(ExecutorKind::Epoll, &format!("the ring does not start: {error}"))
                })
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use io::ErrorKind::{InvalidInput, OutOfMemory};

    use super::{ExecutorKind::*, *};

    fn choose(
        config: ExecutorConfig,
        failures: &[(ExecutorKind, io::ErrorKind)],
    ) -> Option<ExecutorKind> {
        let start = |kind| match failures.iter().find(|(failing, _)| *failing == kind) {
            Some((_, error)) => Err(io::Error::from(*error)),
            None => Ok(kind),
        };
        config.choose(start).ok().map(|(choice, _)| choice.kind)
    }

    #[test]
    fn auto_falls_back_to_epoll() {
        let auto = |failures| choose(ExecutorConfig::Auto, failures);
        assert_eq!(auto(&[]), Some(Ring));
        assert_eq!(auto(&[(Ring, InvalidInput)]), Some(Epoll));
        assert_eq!(auto(&[(Ring, OutOfMemory)]), Some(Epoll));
        assert_eq!(auto(&[(Ring, OutOfMemory), (Epoll, OutOfMemory)]), None);
    }

    #[test]
    fn named_executor_has_no_fallback() {
        for (config, kind) in [
            (ExecutorConfig::Ring, Ring),
            #[cfg(feature = "glommio")]
            (ExecutorConfig::Glommio, Glommio),
            (ExecutorConfig::Epoll, Epoll),
        ] {
            assert_eq!(choose(config, &[]), Some(kind));
            assert_eq!(choose(config, &[(kind, InvalidInput)]), None);
        }
    }

    #[test]
    #[cfg(not(feature = "glommio"))]
    fn build_without_glommio_names_the_feature() {
        let error = ExecutorConfig::Glommio.probe(1).unwrap_err().to_string();
        assert!(error.contains("without the feature `glommio`"), "{error}");
    }
}
