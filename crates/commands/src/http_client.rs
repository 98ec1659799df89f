//! Requests of HTTP and HTTPS, which block their thread.

use std::time::Duration;

use rustls::pki_types::CertificateDer;
use ureq::{
    Agent, Proxy,
    tls::{Certificate, TlsConfig},
};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns an agent that trusts only these authorities. It follows no redirect, and returns the
/// responses of any status.
pub(crate) fn agent(
    authorities: &[CertificateDer<'_>],
    proxy: Option<Proxy>,
    timeout: Duration,
) -> Agent {
    #[allow(deprecated, reason = "ring has no post-quantum key exchange, as the manual states")]
    let provider = rustls::crypto::ring::default_provider();
    let tls = TlsConfig::builder()
        .root_certs(authorities.iter().map(|it| Certificate::from_der(it).to_owned()).into())
        .unversioned_rustls_crypto_provider(provider.into());
    Agent::config_builder()
        .tls_config(tls.build())
        .proxy(proxy)
        .max_redirects(0)
        .http_status_as_error(false)
        .timeout_connect(Some(CONNECT_TIMEOUT))
        .timeout_global(Some(timeout))
        .build()
        .into()
}
