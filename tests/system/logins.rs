//! Logins of users, and the end of their connections.

mod audit;
mod layered;
pub(crate) mod node;

use std::{
    net::TcpStream,
    time::{Duration, SystemTime},
};

use palisade_access::{Grant, Identity, PolicyChange, PublicKeyHash};
use palisade_client::TlsOptions;
use palisade_tls::{Authority, CertificateFacts, ClientTls, Issued, Pem, Validity};
use palisade_wire::{
    AccessRole, FrameKind, LoginRefusal, NodeId, Offer, Operation, Outcome, PeerAddress, Refusal,
    Request, ShardId, Token,
};
use serde_json::json;

use crate::support::{
    raw::{Login, RawConnection},
    run,
    secure::{self, Grants},
};
use layered::Layer;
use node::{Node, get, wait_until};

fn revoke(user: &str, token: &Token) -> PolicyChange {
    PolicyChange::RevokeToken { user: user.into(), id: token.hash().id() }
}

fn user_of(connection: &mut RawConnection) -> Option<String> {
    let Outcome::Identity(bytes) = connection.ask(Operation::Identity) else { panic!("refused") };
    Identity::from_bytes(&bytes).unwrap().user
}

/// Starts a node whose user `ann` may log in with certificates.
async fn start_with_ann() -> Node {
    let node = Node::start(|_| {}).await;
    node.token("ann", Grants::ALL_KEYS).await;
    node.change(PolicyChange::EnableCertificates { user: "ann".into() }).await;
    node
}

fn present(node: &Node, issued: &Issued, login: Login) -> Result<RawConnection, Refusal> {
    let own = (&Pem::bytes(&*issued.certificate_pem), &Pem::bytes(&*issued.key_pem));
    let tls = ClientTls::load(&Pem::file(node.cluster.certificates().ca_file()), Some(own));
    RawConnection::open_with(&tls.unwrap(), node.address(), login)
}

#[test]
fn bad_tokens_are_refused_with_their_cause() {
    run(async {
        let node = Node::start(|_| {}).await;
        let token = node.token("ann", Grants::ALL_KEYS).await;
        let refusal = |token: &Token| node.open(Login::Token(token.clone())).err();
        let foreign = Token::from_bytes([9; _]);
        assert_eq!(refusal(&foreign), Some(LoginRefusal::UnknownToken.into()));
        assert_eq!(node.open(Login::None).err(), Some(Refusal::KeyNeeded));
        let too_old = Refusal::OtherVersion { theirs: 20, ours: 19 };
        assert_eq!(Layer::connect(&node).log_in(&token, [0; _]), Err(too_old));

        let (brief, expires_us) = (Token::from_bytes([8; _]), palisade_clock::read_wall_us());
        let (hash, expires_us) = (brief.hash(), Some(expires_us + 700_000));
        node.change(PolicyChange::AddToken { user: "ann".into(), hash, expires_us }).await;
        // On a slow machine, the login itself is too late.
        let ending = node.open(Login::Token(brief.clone())).map_err(Some);
        let expired = Some(LoginRefusal::TokenExpired.into());
        assert_eq!(ending.and_then(|mut idle| idle.receive()), Err(expired));
        assert_eq!(refusal(&brief), expired);
        node.await_event(json!({"reason": "token_expired", "credential": hash.id()})).await;
    });
}

#[test]
fn bad_certificates_are_refused_with_their_cause() {
    run(async {
        let node = start_with_ann().await;
        let (certificates, day) = (node.cluster.certificates(), Validity::days(1));
        let (own, foreign) = (certificates.authority(), Authority::create("other", day).unwrap());
        let revoked = own.issue_user("ann", day).unwrap();
        let mut open = present(&node, &revoked, Login::None).unwrap();
        assert_eq!(user_of(&mut open).unwrap(), "ann");
        let facts = CertificateFacts::load(&Pem::bytes(&*revoked.certificate_pem)).unwrap();
        let key = PublicKeyHash(facts[0].public_key_sha256);
        node.change(PolicyChange::RevokeCertificate { key }).await;
        assert_eq!(open.receive(), Err(Some(LoginRefusal::CertificateRevoked.into())));
        let mut by_key = present(&node, &revoked, node.key(AccessRole::Admin)).unwrap();
        assert_eq!(user_of(&mut by_key), None);

        let past = Validity { not_after: SystemTime::now() - Duration::from_secs(60), ..day };
        for (issued, words, reason) in [
            (Ok(revoked), "was revoked", "certificate_revoked"),
            (own.issue_user("ann", past), "has expired", "certificate_expired"),
            (foreign.issue_user("ann", day), "authority", "certificate_authority"),
            (own.issue_user("bob", day), "names no user", "unknown_user"),
        ] {
            let Issued { certificate_pem, key_pem } = issued.unwrap();
            let tls = TlsOptions::ca_file(certificates.ca_file());
            let tls = tls.certificate_pem(certificate_pem, key_pem);
            let builder = node.cluster.tls_builder().tls(tls);
            let error = builder.connect(&node.cluster.addresses()).await.unwrap_err();
            assert!(error.to_string().contains(words) && !error.is_retryable(), "{error}");
            node.await_event(json!({"event": "connection_refused", "reason": reason})).await;
            assert!(node.metric("failed_connections_total", reason) >= 1.0);
        }
    });
}

#[test]
#[ignore = "nightly"]
fn expiry_of_a_certificate_or_removal_of_its_authority_ends_its_connection() {
    run(async {
        let node = start_with_ann().await;
        let (certificates, day) = (node.cluster.certificates(), Validity::days(1));
        let (own, second) = (certificates.authority(), Authority::create("second", day).unwrap());
        let brief = own.issue_user("ann", Validity::from_now(Duration::from_secs(8))).unwrap();
        let mut expiring = present(&node, &brief, Login::None).unwrap();
        certificates.trust(&[own, &second]).unwrap();
        wait_until(|| node.metric("certificate_reloads_total", "") == 1.0).await;
        let mut open =
            present(&node, &second.issue_user("ann", day).unwrap(), Login::None).unwrap();
        certificates.trust(&[own]).unwrap();
        assert_eq!(open.receive(), Err(None));
        node.await_event(json!({"reason": "authority_removed", "user": "ann"})).await;
        assert_eq!(expiring.receive(), Err(Some(LoginRefusal::CertificateExpired.into())));
    });
}

#[test]
fn metrics_show_the_expiry_and_a_failed_reload() {
    run(async {
        let node = Node::start(|_| {}).await;
        let file = node.cluster.certificates().cert_file(0);
        let own = CertificateFacts::load(&Pem::file(&file)).unwrap()[0].not_after;
        let expiry = own.min(node.cluster.certificates().authority().facts().not_after);
        let expiry_s = expiry.duration_since(SystemTime::UNIX_EPOCH).unwrap().as_secs_f64();
        std::fs::remove_file(file).unwrap();
        wait_until(|| node.metric("certificate_reload_failing", "") == 1.0).await;
        assert_eq!(node.metric("certificate_reload_failures_total", ""), 1.0);
        assert_eq!(node.metric("certificate_expiry_timestamp_seconds", ""), expiry_s);
    });
}

#[test]
fn change_of_a_user_ends_all_of_its_connections_and_no_others() {
    run(async {
        let node = Node::start(|_| {}).await;
        let ann = node.token("ann", Grants::ALL_KEYS).await;
        let bob = node.token("bob", Grants::NONE).await;
        let open = |token: &Token| node.open(Login::Token(token.clone())).unwrap();
        let [mut of_bob, mut deaf, mut idle] = [&bob, &ann, &ann].map(open);
        node.leave_answers_unread(&mut deaf).await;
        // The target admits bob, so only the gateway can end this tunnel.
        let (mut gateway, nonce) = (Layer::connect(&node), Offer::NEWEST.in_nonce([0; _]));
        gateway.log_in(&ann, nonce).unwrap();
        gateway.send(FrameKind::Tunnel, &PeerAddress { node: NodeId(0), shard: ShardId(0) });
        let mut tunnel = Layer::over(gateway, &node);
        tunnel.log_in(&bob, nonce).unwrap();

        node.change(revoke("ann", &ann)).await;
        let unknown = Err(Some(LoginRefusal::UnknownToken.into()));
        assert_eq!(idle.receive(), unknown);
        assert_eq!(tunnel.receive(), None);
        wait_until(|| node.metric("client_queued_bytes", "") == 0.0).await;
        assert_eq!(user_of(&mut of_bob).unwrap(), "bob");

        assert!(matches!(of_bob.ask(get("a")), Outcome::Denied(_)));
        node.change(PolicyChange::Grant { role: "bob".into(), grant: Grant::Read("a".into()) })
            .await;
        assert_eq!(of_bob.receive(), Err(None));
        let mut of_bob = open(&bob);
        assert!(matches!(of_bob.ask(get("a")), Outcome::Value { .. }));
        node.change(PolicyChange::RemoveUser { user: "bob".into() }).await;
        assert_eq!(of_bob.receive(), unknown);
    });
}

#[test]
#[ignore = "nightly"]
fn revocation_ends_more_connections_than_one_turn_reviews() {
    run(async {
        let node = Node::start(|_| {}).await;
        let ann = node.token("ann", Grants::NONE).await;
        let idle: Vec<_> =
            (0..130).map(|_| node.open(Login::Token(ann.clone())).unwrap()).collect();
        node.change(revoke("ann", &ann)).await;
        for mut connection in idle {
            assert_eq!(connection.receive(), Err(Some(LoginRefusal::UnknownToken.into())));
        }
    });
}

#[test]
fn node_without_a_majority_admits_keys_and_no_user() {
    run(async {
        let (mut cluster, admin) = secure::start().await;
        let token = Login::Token(secure::token(&cluster, &admin, "ann", Grants::NONE).await);
        crate::support::kill_all(&mut cluster, 3);
        let address = cluster.addresses()[0];
        // The kernel closes the listeners of a ring some milliseconds after its process has ended.
        wait_until(|| TcpStream::connect(address).is_err()).await;
        cluster.start_node(0).unwrap();
        wait_until(|| TcpStream::connect(address).is_ok()).await;
        let refusal = RawConnection::open(&cluster, address, token).err();
        assert_eq!(refusal, Some(LoginRefusal::UsersUnknown.into()));
        let key = Login::Key(cluster.secret().unwrap().key(AccessRole::Client));
        let mut by_key = RawConnection::open(&cluster, address, key).unwrap();
        // Released programs may set this flag with a client key.
        by_key.send(&Request { is_restore: true, ..Request::new(1, Operation::Versions) });
        assert!(matches!(by_key.receive().unwrap().outcome, Outcome::Versions(_)));
    });
}
