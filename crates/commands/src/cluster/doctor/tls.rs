//! The checks of TLS. Only files with which a node does not start are `Unsafe`.

use std::{
    error::Error,
    net::{TcpStream, ToSocketAddrs},
    path::Path,
    time::{Duration, SystemTime},
};

use palisade_map::{Endpoint, Topology};
use palisade_server::{Config, TlsConfig, TlsMode};
use palisade_tls::{CertificateFacts, ClientTls, EXPIRY_WARNING, Pem, TlsError, server_name};
use rustls::ClientConnection;

use super::finding::{Finding, Verdict};
use crate::{
    credentials::Credentials,
    lifetime::{expiry, unix_us},
};

/// Time limit of each step of fetching a node's certificate.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Checks the settings and the files of a node.
pub(super) fn of_config(config: &Config) -> Vec<Finding> {
    let is_local = !config.is_beyond_loopback();
    let mut findings = vec![permissions(config)];
    match &config.tls {
        None => findings.push(no_tls("the configuration has no [tls]", is_local)),
        Some(tls) => findings.extend([mode(tls.mode, is_local), own_certificate(config, tls)]),
    }
    if config.secret_file.is_none() && !is_local {
        let advice = "set secret_file, unless only trusted programs can reach the ports";
        let finding = Finding::new("login", "without a secret, every client may do everything");
        findings.push(finding.unless(false, Verdict::Assumed, advice));
    }
    let exposed = config.metrics_address.as_ref().filter(|it| !it.host.is_loopback());
    if let Some(address) = exposed.filter(|_| config.tls.is_some() && !config.http.require_token) {
        let advice = "the page shows the keys that bound ranges: set http.require_token = true";
        let finding = Finding::new("web page", format!("{address} requires no token"));
        findings.push(finding.unless(false, Verdict::Assumed, advice));
    }
    findings
}

fn no_tls(found: &str, is_local: bool) -> Finding {
    let advice = "the network must be trusted: change over to TLS (docs/operating/tls.md)";
    Finding::new("TLS", found).unless(is_local, Verdict::Assumed, advice)
}

fn mode(mode: TlsMode, is_local: bool) -> Finding {
    let advice = "connections may be unencrypted: set tls.mode = \"required\" once all nodes and \
                  clients use TLS";
    match mode {
        TlsMode::Required => Finding::new("TLS", "required"),
        TlsMode::Optional => {
            Finding::new("TLS", "optional").unless(is_local, Verdict::Assumed, advice)
        }
    }
}

fn permissions(config: &Config) -> Finding {
    let tls_key = config.tls.as_ref().map(|tls| &tls.key_file);
    let files = config.secret_file.iter().chain(&config.encryption_key_file).chain(tls_key);
    let shared: Vec<_> = files
        .filter(|it| palisade_server::is_open_to_others(it))
        .map(|it| it.to_string_lossy())
        .collect();
    let found = match shared[..] {
        [] => "other users have access to none".to_owned(),
        _ => format!("other users have access to {}", shared.join(", ")),
    };
    Finding::new("key files", found).unless(
        shared.is_empty(),
        Verdict::Warning,
        "set their mode to 600",
    )
}

fn own_certificate(config: &Config, tls: &TlsConfig) -> Finding {
    let own = config.nodes.iter().find(|it| it.node == config.node);
    let host = &own.expect("a checked configuration lists its node").host;
    match tls.load(host) {
        Ok((identity, _)) => {
            let ends = (identity.facts().not_after, identity.status().expires_at);
            lifetime("certificate", &format!("valid for {host}"), ends)
        }
        Err(error) => {
            let advice = "the node does not start with these files: see `palisade cert show`";
            Finding::new("certificate", error.to_string()).unless(false, Verdict::Unsafe, advice)
        }
    }
}

/// Judges the end of a certificate, and the earliest end in its chain.
fn lifetime(check: &'static str, name: &str, (own_end, end): (SystemTime, SystemTime)) -> Finding {
    let (subject, advice) = match end < own_end {
        true => ("its authority", "replace the authority (docs/operating/tls.md)"),
        false => ("it", "renew it with `palisade cert renew`, or with its issuer's tools"),
    };
    let found = format!("{name}: {subject} {}", expiry(Some(unix_us(end))));
    let lasts = end > SystemTime::now() + EXPIRY_WARNING;
    Finding::new(check, found).unless(lasts, Verdict::Warning, advice)
}

/// Checks the certificates that the nodes of a running cluster present, and that of this client.
pub(super) fn of_cluster(topology: &Topology, credentials: &Credentials) -> Vec<Finding> {
    let mut nodes = topology.members().filter_map(|it| Some((it.node, it.client.first()?)));
    let Some(ca_file) = credentials.ca_file() else {
        let is_local = nodes.all(|(_, endpoint)| endpoint.host.is_loopback());
        return vec![no_tls("the cluster accepts this connection without TLS", is_local)];
    };
    let judge = |check, name: String, chain: Result<Vec<_>, Box<dyn Error>>| {
        let ends = chain.and_then(|chain| ends(&chain, &ca_file));
        ends.map_or_else(|error| unverified(check, &name, &*error), |it| lifetime(check, &name, it))
    };
    let own = credentials.cert_file().map(|file| {
        let chain = CertificateFacts::load(&Pem::file(&file)).map_err(Box::from);
        judge("user certificate", file.display().to_string(), chain)
    });
    let nodes = nodes.map(|(node, endpoint)| {
        judge("node certificate", node.to_string(), presented_chain(endpoint, &ca_file))
    });
    nodes.chain(own).collect()
}

fn unverified(check: &'static str, name: &str, error: &(dyn Error + 'static)) -> Finding {
    let (verdict, found) = match error.downcast_ref().and_then(TlsError::of_io) {
        Some(fault) => (Verdict::Warning, format!("{name}: {fault}")),
        None => (Verdict::Assumed, format!("{name} is not checked: {error}")),
    };
    let advice = "check its file with `palisade doctor --config` or `palisade cert show`";
    Finding::new(check, found).unless(false, verdict, advice)
}

/// Returns the end of a chain's first certificate, and the earliest end up to its authority.
fn ends(
    chain: &[CertificateFacts],
    ca_file: &Path,
) -> Result<(SystemTime, SystemTime), Box<dyn Error>> {
    let own_end = chain.first().ok_or("there is no certificate")?.not_after;
    let authorities = CertificateFacts::load(&Pem::file(ca_file))?;
    let issuers =
        authorities.iter().filter(|it| chain.iter().any(|link| link.issuer == it.subject));
    let authority_end = issuers.map(|it| it.not_after).max();
    Ok((own_end, chain.iter().map(|it| it.not_after).chain(authority_end).fold(own_end, Ord::min)))
}

/// Returns the verified certificates of a client port. Blocks, and does not log in.
fn presented_chain(
    endpoint: &Endpoint,
    ca_file: &Path,
) -> Result<Vec<CertificateFacts>, Box<dyn Error>> {
    let config = ClientTls::load(&Pem::file(ca_file), None)?.config();
    let mut session = ClientConnection::new(config, server_name(&endpoint.host.to_string())?)?;
    let mut addresses = endpoint.to_string().to_socket_addrs()?;
    let socket = addresses.find_map(|address| TcpStream::connect_timeout(&address, TIMEOUT).ok());
    let mut socket = socket.ok_or_else(|| format!("{endpoint} can't be reached from here"))?;
    socket.set_read_timeout(Some(TIMEOUT))?;
    session.complete_io(&mut socket)?;
    let chain = session.peer_certificates().unwrap_or_default().iter();
    Ok(chain.map(|der| CertificateFacts::of_der(der)).collect::<Result<_, _>>()?)
}
