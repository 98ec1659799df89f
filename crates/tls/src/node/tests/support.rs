use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use bytes::BytesMut;
use rustls::{ClientConfig, ServerConfig};

use crate::{Authority, ClientTls, Identity, Issued, LoadError, Pem, Session, TlsError, Validity};

pub(super) const HOST: &str = "db-1.example.org";
pub(super) const DAY: Duration = Duration::from_hours(24);

pub(super) fn authority() -> Authority {
    Authority::create("test", Validity::days(100)).unwrap()
}

pub(super) fn node(authority: &Authority) -> Issued {
    authority.issue_node(&[HOST], Validity::days(10)).unwrap()
}

pub(super) fn user(authority: &Authority) -> Issued {
    authority.issue_user("ann", Validity::days(10)).unwrap()
}

pub(super) fn past() -> Validity {
    Validity { not_before: SystemTime::now() - 2 * DAY, not_after: SystemTime::now() - DAY }
}

pub(super) fn future() -> Validity {
    Validity { not_before: SystemTime::now() + DAY, ..Validity::days(2) }
}

pub(super) fn identity(authorities: &str, own: &Issued) -> Result<Identity, LoadError> {
    let [ca, chain, key] = [authorities, &own.certificate_pem, &own.key_pem].map(Pem::bytes);
    Ok(Identity::load(&ca, (&chain, &key), HOST)?.0)
}

pub(super) fn client(authority: &Authority, own: Option<&Issued>) -> Arc<ClientConfig> {
    let own = own.map(|it| [&*it.certificate_pem, &it.key_pem].map(Pem::bytes));
    let own = own.as_ref().map(|[chain, key]| (chain, key));
    ClientTls::load(&Pem::bytes(authority.certificate_pem()), own).unwrap().config()
}

/// Runs a handshake. Returns the sessions or the errors of both sides, the client's first.
pub(super) fn handshake(
    client: Arc<ClientConfig>,
    host: &str,
    server: Arc<ServerConfig>,
) -> Result<[Session; 2], [TlsError; 2]> {
    let mut sides = [Session::connect(client, host).unwrap(), Session::accept(server).unwrap()];
    let mut results = [Ok(()); 2];
    for (from, to) in [(0, 1), (1, 0)].repeat(2) {
        let mut records = BytesMut::new();
        sides[from].flush(&mut records);
        results[to] = results[to].and(sides[to].receive(&records, &mut BytesMut::new()));
    }
    if results == [Ok(()); 2] { Ok(sides) } else { Err(results.map(Result::unwrap_err)) }
}
