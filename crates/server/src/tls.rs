//! The TLS of a running node: its identity, and the thread that follows its files.

use std::{
    thread,
    time::{Duration, Instant, SystemTime},
};

use humantime::format_rfc3339_seconds;
use palisade_tls::{EXPIRY_WARNING, Identity, LoadError, Reloader};

use crate::{Config, TlsMode};

/// Time between two reads of the files. A replacement takes effect at the second read.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Time between two warnings about the expiry of one certificate.
const WARNING_INTERVAL: Duration = Duration::from_hours(1);

/// The identity of a node, and whether it permits connections without TLS.
#[derive(Clone, Debug)]
pub(crate) struct NodeTls {
    pub(crate) identity: Identity,
    pub(crate) mode: TlsMode,
}

impl NodeTls {
    /// Loads the files, and follows them until the process ends. Returns `None` without `[tls]`.
    pub(crate) fn start(config: &Config) -> Result<Option<Self>, LoadError> {
        warn_of_plain_connections(config);
        let Some(settings) = &config.tls else { return Ok(None) };
        let (identity, reloader) = settings.load(&config.own().host)?;
        log_certificate("loaded", &identity);
        let tls = Self { identity: identity.clone(), mode: settings.mode };
        thread::spawn(move || follow_files(&identity, reloader));
        Ok(Some(tls))
    }

    pub(crate) fn is_optional(&self) -> bool {
        self.mode == TlsMode::Optional
    }
}

fn warn_of_plain_connections(config: &Config) {
    match config.tls.as_ref().map(|tls| tls.mode) {
        None if config.is_beyond_loopback() => tracing::warn!(
            "no TLS: others on the network can read and change this node's traffic. Create \
             certificates with `palisade cert`, and add a [tls] section"
        ),
        Some(TlsMode::Optional) if config.is_beyond_loopback() => tracing::warn!(
            "TLS is optional, so connections may be unencrypted. Set tls.mode = \"required\" once \
             all nodes and clients use TLS"
        ),
        _ => {}
    }
}

fn follow_files(identity: &Identity, mut reloader: Reloader) {
    let mut warning_due = Instant::now();
    loop {
        if Instant::now() >= warning_due {
            warning_due = Instant::now() + warn_of_expiry(identity.status().expires_at);
        }
        thread::sleep(POLL_INTERVAL);
        match reloader.poll() {
            Ok(true) => {
                log_certificate("reloaded", identity);
                warning_due = Instant::now();
            }
            Ok(false) => {}
            Err(error) => tracing::error!(
                "{error}. The node keeps its certificate and authorities, but a restart would fail"
            ),
        }
    }
}

fn log_certificate(verb: &str, identity: &Identity) {
    let (hosts, end) =
        (identity.facts().hosts, format_rfc3339_seconds(identity.status().expires_at));
    tracing::info!("{verb} the TLS files: the certificate is valid for {hosts:?} until {end}");
}

/// Logs an expiry that is near or past. Returns the time until the next call.
fn warn_of_expiry(expires_at: SystemTime) -> Duration {
    let end = format_rfc3339_seconds(expires_at);
    let Ok(left) = expires_at.duration_since(SystemTime::now()) else {
        tracing::error!(
            "the node's certificate or one of its issuers expired at {end}, so TLS connections \
             fail: renew it"
        );
        return WARNING_INTERVAL;
    };
    if left < EXPIRY_WARNING {
        tracing::warn!("the node's certificate or one of its issuers expires at {end}: renew it");
    }
    left.min(WARNING_INTERVAL)
}
