use std::sync::Arc;

use bytes::BytesMut;
use rustls::{
    ClientConfig, SupportedCipherSuite, Tls13CipherSuite,
    crypto::{CipherSuiteCommon, CryptoProvider},
};

use super::support::{HOST, authority, client, future, handshake, identity, node, past, user};
use crate::{
    CertificateFault as Fault, NO_TLS_ANSWER, Opening, Pem, Session,
    TlsError::{self, OwnCertificate, TheirCertificate},
    algorithms::provider,
    credentials::root_store,
};

fn open() -> [Session; 2] {
    let ca = authority();
    let own = identity(&ca.certificate_pem(), &node(&ca)).unwrap();
    handshake(own.to_peer_port(), HOST, own.peer_port()).unwrap()
}

fn encrypt(session: &mut Session, plaintext: &[u8]) -> BytesMut {
    let mut records = BytesMut::new();
    session.send(plaintext, &mut records).unwrap();
    records
}

fn decrypt(session: &mut Session, records: &[u8]) -> Result<Vec<u8>, TlsError> {
    let mut plaintext = BytesMut::new();
    session.receive(records, &mut plaintext).map(|()| plaintext.into())
}

#[test]
fn tls_session_carries_bytes_in_any_pieces_until_it_is_closed() {
    let [mut client, mut server] = open();
    assert_eq!(client.binding(), server.binding());
    assert_ne!(client.binding(), open()[0].binding());
    let sent = b"a secret ".repeat(10_000);
    for step in [7, 4096, 16_407, usize::MAX] {
        let records = encrypt(&mut client, &sent);
        assert!(!records.windows(8).any(|it| it == b"a secret"));
        let pieces = records.chunks(step).flat_map(|it| decrypt(&mut server, it).unwrap());
        assert!(pieces.collect::<Vec<_>>() == sent, "{step}");
    }
    let mut records = encrypt(&mut client, b"last");
    client.close(&mut records);
    records.extend_from_slice(&[0; 10_000]);
    assert_eq!(decrypt(&mut server, &records).unwrap(), b"last");
    assert!(server.has_ended());
}

#[test]
fn tls_session_ends_at_a_changed_or_repeated_record() {
    for at in [0, 5, 20] {
        let [mut client, mut server] = open();
        let mut records = encrypt(&mut client, b"put");
        records[at] ^= 0x40;
        assert_eq!(decrypt(&mut server, &records), Err(TlsError::Broken), "{at}");
    }
    let [mut client, mut server] = open();
    let twice = encrypt(&mut client, b"put").repeat(2);
    assert_eq!(decrypt(&mut server, &twice), Err(TlsError::Broken));
}

/// A peer never writes on the connection that it has accepted.
#[test]
fn tls_keys_are_updated_while_only_one_side_sends() {
    let (ca, provider) = (authority(), provider());
    let suite = provider.cipher_suites[0].tls13().unwrap();
    let common = CipherSuiteCommon { confidentiality_limit: 8, ..suite.common };
    let short_lived = Box::leak(Box::new(Tls13CipherSuite { common, ..*suite }));
    let cipher_suites = vec![SupportedCipherSuite::Tls13(short_lived)];
    let provider = Arc::new(CryptoProvider { cipher_suites, ..(*provider).clone() });
    let text = Pem::bytes(ca.certificate_pem()).read("CA").unwrap();
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(root_store(&text, text.certificates().unwrap()).unwrap())
        .with_no_client_auth();
    let port = identity(&ca.certificate_pem(), &node(&ca)).unwrap().client_port();
    let [mut client, mut server] = handshake(Arc::new(config), HOST, port).unwrap();

    let all: Vec<_> = (0..1000).map(|_| encrypt(&mut client, b"put")).collect();
    let with_update = all.iter().filter(|records| records.len() > all[0].len()).count();
    assert!(with_update > 100, "{with_update}");
    assert_eq!(decrypt(&mut server, &all.concat()).unwrap(), b"put".repeat(1000));
    assert_eq!(decrypt(&mut client, &encrypt(&mut server, b"done")).unwrap(), b"done");
}

#[test]
fn tls_port_tells_both_sides_why_it_refuses_a_certificate() {
    let ca = authority();
    let own = identity(&ca.certificate_pem(), &node(&ca)).unwrap();
    for (port, issued, fault) in [
        (own.client_port(), ca.issue_user("ann", past()).ok(), Fault::Expired),
        (own.client_port(), ca.issue_user("ann", future()).ok(), Fault::NotYetValid),
        (own.client_port(), Some(user(&authority())), Fault::ForeignAuthority),
        (own.client_port(), Some(node(&ca)), Fault::WrongPurpose),
        (own.peer_port(), Some(user(&ca)), Fault::WrongPurpose),
        (own.peer_port(), None, Fault::Missing),
    ] {
        let is_date = matches!(fault, Fault::Expired | Fault::NotYetValid);
        let alerted = if is_date { Fault::OutsideValidity } else { fault };
        let errors = handshake(client(&ca, issued.as_ref()), HOST, port).unwrap_err();
        assert_eq!(errors, [OwnCertificate(alerted), TheirCertificate(fault)]);
    }
    for (trusted, host, fault) in
        [(&ca, "db-2.example.org", Fault::WrongName), (&authority(), HOST, Fault::ForeignAuthority)]
    {
        let errors = handshake(client(trusted, None), host, own.client_port()).unwrap_err();
        assert_eq!(errors, [TheirCertificate(fault), OwnCertificate(fault)]);
    }
}

#[test]
fn tls_port_refuses_a_certificate_without_its_key() {
    let ca = authority();
    let own = identity(&ca.certificate_pem(), &node(&ca)).unwrap();
    let [ann, other] = [(); 2].map(|()| {
        client(&ca, Some(&user(&ca))).client_auth_cert_resolver.resolve(&[], &[]).unwrap()
    });
    let copied = rustls::sign::CertifiedKey::new(ann.cert.clone(), other.key.clone());
    let mut config = (*client(&ca, None)).clone();
    config.client_auth_cert_resolver = Arc::new(rustls::sign::SingleCertAndKey::from(copied));
    let errors = handshake(Arc::new(config), HOST, own.client_port()).unwrap_err();
    assert!(matches!(errors[1], TheirCertificate(_)), "{errors:?}");
}

#[test]
fn tls_is_told_from_a_frame_whose_checksum_looks_like_a_record() {
    let mut session = Session::connect(client(&authority(), None), HOST).unwrap();
    let mut hello = BytesMut::new();
    assert_eq!(session.send(b"too early", &mut hello), Err(TlsError::Broken));
    session.flush(&mut hello);
    assert_eq!([&hello[..5], &hello[..6]].map(Opening::of), [None, Some(Opening::Tls)]);
    for length in 0..256_u32 {
        let frame = [&hello[..4], &length.to_le_bytes()].concat();
        assert_eq!(Opening::of(&frame), Some(Opening::Plain));
    }
    assert_eq!(decrypt(&mut session, NO_TLS_ANSWER), Err(TlsError::NoTls));
}

#[test]
fn tls_handshake_buffers_at_most_64_kib() {
    let ca = authority();
    let port = identity(&ca.certificate_pem(), &node(&ca)).unwrap().client_port();
    let mut session = Session::accept(port).unwrap();
    // A hello of 65,535 bytes, in records of 100.
    decrypt(&mut session, &[22, 3, 3, 0, 4, 1, 0, 255, 255]).unwrap();
    let record = [&[22, 3, 3, 0, 100][..], &[0; 100]].concat();
    let records = record.repeat(64 * 1024 / record.len() + 1);
    assert_eq!(decrypt(&mut session, &records), Err(TlsError::Broken));
}
