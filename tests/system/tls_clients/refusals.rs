//! Each refusal reaches the caller with its cause, long before its time limit.

use std::{
    fs,
    net::SocketAddr,
    time::{Duration, SystemTime},
};

use palisade_access::PolicyChange;
use palisade_client::{
    Client, ClientBuilder, ClientError, LoginRefusal, Refusal, TlsFailure, TlsOptions, Token,
};
use palisade_cluster::{Cluster, ClusterOptions};
use palisade_tls::{Authority, Issued, Validity};
use palisade_wire::{AccessRole, ClusterSecret};
use tokio::time::timeout;

use crate::support::{
    PATIENCE, pause, run,
    secure::{self, Grants},
};

fn one_node() -> ClusterOptions {
    ClusterOptions { nodes: 1, ranges_per_mode: 1, ..secure::options() }
}

async fn refusal(builder: ClientBuilder, addresses: &[SocketAddr]) -> ClientError {
    // The client has no time limit, so only a refusal ends a call that can't succeed.
    let connected = timeout(PATIENCE, builder.timeout(Duration::MAX).connect(addresses)).await;
    let error = connected.expect("a refusal ends the search").unwrap_err();
    assert!(!error.is_retryable() && !error.is_outcome_unknown(), "{error}");
    error
}

pub(super) fn tls_failure(error: ClientError) -> TlsFailure {
    match error {
        ClientError::Tls { failure, .. } => failure,
        other => panic!("{other}"),
    }
}

fn login_refusal(error: ClientError) -> LoginRefusal {
    match error {
        ClientError::LoginRefused { refusal, .. } => refusal,
        other => panic!("{other}"),
    }
}

/// Reads until a call fails.
pub(super) async fn first_error(client: &Client) -> ClientError {
    let reading = async {
        loop {
            match client.with_timeout(Duration::MAX).get("key").await {
                Ok(_) => pause(Duration::from_millis(10)).await,
                Err(error) => return error,
            }
        }
    };
    timeout(PATIENCE, reading).await.expect("the client is locked out")
}

#[test]
fn unusable_credentials_fail_before_any_connection() {
    let (token, plain) = (Token::from_bytes([7; _]), ClientBuilder::new);
    let key = ClusterSecret::from_bytes([7; _]).key(AccessRole::Client);
    let tls = || TlsOptions::ca_file("missing.crt");
    let with_certificate = || plain().tls(tls().certificate_pem("", "private text"));
    for (builder, cause) in [
        (plain().token(token.clone()), "only over TLS"),
        (plain().tls(tls()).key(key).token(token.clone()), "both a key and a token"),
        (with_certificate().token(token), "both a token and a client certificate"),
        (with_certificate().key(key), "both a key and a client certificate"),
        (plain().tls(tls()), "missing.crt"),
        (plain().tls(tls().server_name("db-1:7000")), "without a port"),
    ] {
        let shown = format!("{builder:?}");
        assert!(["private", "0707", "7, 7"].iter().all(|it| !shown.contains(it)), "{shown}");
        let error = run(refusal(builder, &[]));
        assert!(
            matches!(&error, ClientError::InvalidCredentials(it) if it.contains(cause)),
            "{error}"
        );
    }
}

#[test]
fn bad_certificates_of_either_side_are_named() {
    run(async {
        let (cluster, _) = secure::start_with(one_node()).await;
        let (day, now) = (Validity::days(1), SystemTime::now());
        let past = Validity { not_after: now - Duration::from_mins(30), ..day };
        let (own, foreign) =
            (cluster.certificates().authority(), Authority::create("other", day).unwrap());
        let tls = || TlsOptions::ca_pem(own.certificate_pem());
        let with = |it: Issued| tls().certificate_pem(it.certificate_pem, it.key_pem);
        for (tls, expected) in [
            (TlsOptions::ca_pem(foreign.certificate_pem()), TlsFailure::NodeUntrusted),
            (tls().server_name("db-9"), TlsFailure::NodeWrongName),
            (with(own.issue_user("ann", past).unwrap()), TlsFailure::ClientExpired),
            (with(foreign.issue_user("ann", day).unwrap()), TlsFailure::ClientUntrusted),
            (with(own.issue_node(&["ann"], day).unwrap()), TlsFailure::ClientUnusable),
        ] {
            let error = refusal(ClientBuilder::new().tls(tls), &cluster.addresses()).await;
            assert_eq!(tls_failure(error), expected);
        }
    });
}

#[test]
fn wrong_logins_and_ports_are_named() {
    run(async {
        let (cluster, _) = secure::start_with(one_node()).await;
        let (addresses, tls) = (cluster.addresses(), || cluster.tls_builder());
        for (builder, expected) in [
            (cluster.client_options().into(), LoginRefusal::TlsNeeded),
            (tls().token(Token::from_bytes([7; _])), LoginRefusal::UnknownToken),
            (tls().tls(secure::certificate(&cluster, "ann")), LoginRefusal::UnknownUser),
        ] {
            assert_eq!(login_refusal(refusal(builder, &addresses).await), expected);
        }
        assert_eq!(refusal(tls(), &addresses).await, ClientError::Refused(Refusal::KeyNeeded));
        let error = refusal(cluster.client_builder(), &[cluster.peer_address(0)]).await;
        assert!(matches!(error, ClientError::WrongPort { .. }), "{error}");
    });
}

#[test]
fn client_never_falls_back_to_plain_text() {
    run(async {
        let (mut cluster, admin) = secure::start_with(one_node()).await;
        let builder = cluster.client_builder();
        cluster.kill(0).unwrap();
        cluster.set_tls(0, None);
        cluster.start_node(0).unwrap();
        assert_eq!(tls_failure(refusal(builder, &cluster.addresses()).await), TlsFailure::NoTls);
        assert_eq!(tls_failure(first_error(&admin).await), TlsFailure::NoTls);
    });
}

#[test]
fn revoked_token_fails_the_calls_of_a_connected_client() {
    run(async {
        let (cluster, admin) = secure::start_with(one_node()).await;
        let token = secure::token(&cluster, &admin, "ann", Grants::ALL_KEYS).await;
        let revoke = PolicyChange::RevokeToken { user: "ann".into(), id: token.hash().id() };
        let tls = TlsOptions::ca_file(cluster.certificates().ca_file());
        let builder = palisade::DatabaseBuilder::new().tls(tls).token(token);
        let ann = builder.open(&format!("palisade://{}", cluster.addresses()[0])).await.unwrap();
        ann.put("key", "value").await.unwrap();
        let mut watch = ann.watch(..).await.unwrap();
        admin.internal().change_policy(vec![revoke]).await.unwrap();

        assert_eq!(login_refusal(first_error(&ann).await), LoginRefusal::UnknownToken);
        let error = ann.put("key", "other").await.unwrap_err();
        assert!(!error.is_retryable() && !error.is_outcome_unknown(), "{error}");
        let event = timeout(PATIENCE, watch.next_changes()).await.unwrap();
        assert_eq!(login_refusal(event.unwrap_err()), LoginRefusal::UnknownToken);
    });
}

/// Writes a new certificate of a user to the client's files.
fn write_certificate(cluster: &Cluster, user: &str) -> TlsOptions {
    let issued = cluster.certificates().authority().issue_user(user, Validity::days(1)).unwrap();
    let [certificate, key] = ["user.crt", "user.key"].map(|it| cluster.dir().join(it));
    fs::write(&certificate, issued.certificate_pem).unwrap();
    fs::write(&key, issued.key_pem).unwrap();
    TlsOptions::ca_file(cluster.certificates().ca_file()).certificate_files(certificate, key)
}

#[test]
fn refused_client_recovers_when_its_files_are_replaced() {
    run(async {
        let (cluster, admin) = secure::start_with(one_node()).await;
        for name in ["ann", "bob"] {
            secure::token(&cluster, &admin, name, Grants::ALL_KEYS).await;
        }
        let builder = ClientBuilder::new().tls(write_certificate(&cluster, "ann"));
        let client = builder.connect(&cluster.addresses()).await.unwrap();
        client.internal().wait_until_dialed().await;
        let revoke = PolicyChange::RevokeCertificates { user: "ann".into() };
        admin.internal().change_policy(vec![revoke]).await.unwrap();
        assert_eq!(login_refusal(first_error(&client).await), LoginRefusal::CertificateTooOld);

        drop(write_certificate(&cluster, "bob"));
        let recovering = async {
            while client.get("key").await.is_err() {
                pause(Duration::from_millis(10)).await;
            }
        };
        timeout(PATIENCE, recovering).await.unwrap();
        assert_eq!(client.internal().whoami().await.unwrap().user.as_deref(), Some("bob"));
    });
}
