use std::{fs, time::SystemTime};

use tempfile::TempDir;

use super::support::{DAY, HOST, authority, client, future, handshake, identity, node, past, user};
use crate::{
    Authority, CertificateFault, ClientTls, Identity, Issued, LoadError, Pem, Reloader, Validity,
};

/// A node with the files `ca`, `crt` and `key`.
struct Node {
    dir: TempDir,
    identity: Identity,
    reloader: Reloader,
}

impl Node {
    fn new(authorities: String, own: Issued) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let files = [("ca", authorities), ("crt", own.certificate_pem), ("key", own.key_pem)];
        let [ca, chain, key] = files.map(|(name, text)| {
            fs::write(dir.path().join(name), text).unwrap();
            Pem::file(dir.path().join(name))
        });
        let (identity, reloader) = Identity::load(&ca, (&chain, &key), HOST).unwrap();
        Self { dir, identity, reloader }
    }

    /// Writes a file, and returns the result of the one poll that acts on it.
    fn replace(&mut self, name: &str, text: &str) -> Result<bool, LoadError> {
        fs::write(self.dir.path().join(name), text).unwrap();
        let [first, second, third] = [(); 3].map(|()| self.reloader.poll());
        assert_eq!([first, third], [Ok(false), Ok(false)]);
        second
    }
}

#[test]
fn tls_identity_is_checked_as_a_peer_would() {
    let (ca, expired_ca) = (authority(), Authority::create("old", past()).unwrap());
    let trusted = ca.certificate_pem() + &expired_ca.certificate_pem();
    for (issued, cause) in [
        (ca.issue_node(&[HOST], past()).unwrap(), "has expired"),
        (node(&expired_ca), "has expired"),
        (ca.issue_node(&[HOST], future()).unwrap(), "not valid yet"),
        (ca.issue_node(&["db-2", "::1"], Validity::days(1)).unwrap(), r#"in ["db-2", "::1"]"#),
        (node(&authority()), "not from a trusted authority"),
        (user(&ca), "wrong purpose"),
        (Issued { key_pem: ca.key_pem(), ..node(&ca) }, "does not belong"),
        (Issued { certificate_pem: ca.key_pem(), ..node(&ca) }, "it holds a private key"),
        (
            Issued { certificate_pem: ca.certificate_pem(), key_pem: ca.key_pem() },
            "authority's own",
        ),
    ] {
        let error = identity(&trusted, &issued).unwrap_err().to_string();
        assert!(error.contains(cause), "{cause}: {error}");
    }
    let outliving = ca.issue_node(&[HOST], Validity::days(1000)).unwrap();
    assert_eq!(identity(&trusted, &outliving).unwrap().status().expires_at, ca.facts().not_after);
}

#[test]
fn tls_replacement_counts_once_it_is_whole() {
    let ca = authority();
    let (mut own, new) = (Node::new(ca.certificate_pem(), node(&ca)), node(&ca));
    let first = own.identity.facts();
    for (text, cause) in [
        ("", "no usable certificate"),
        (&new.certificate_pem[..200], "incomplete"),
        (&new.certificate_pem, "does not belong"),
    ] {
        let error = own.replace("crt", text).unwrap_err().to_string();
        assert!(error.contains(cause) && error.contains("/crt"), "{error}");
        assert!(own.identity.facts() == first && own.identity.status().is_reload_failing);
    }
    assert_eq!(own.replace("key", &new.key_pem), Ok(true));
    assert_ne!(own.identity.facts(), first);
    let status = own.identity.status();
    assert_eq!((status.generation, status.failed_reloads, status.is_reload_failing), (1, 3, false));
}

#[test]
fn tls_certificate_of_an_open_session_ends_with_its_validity_or_authority() {
    let (ca, other) = (authority(), authority());
    let mut own = Node::new(ca.certificate_pem() + &other.certificate_pem(), node(&ca));
    let [mut kept, mut dropped] = [&ca, &other].map(|issuer| {
        let config = client(&ca, Some(&user(issuer)));
        let [_, session] = handshake(config, HOST, own.identity.client_port()).unwrap();
        own.identity.verify_user(session.chain().unwrap()).unwrap()
    });
    let now = SystemTime::now();
    assert_eq!(kept.facts().common_name.as_deref(), Some("ann"));
    assert_eq!(dropped.recheck(now), Ok(()));
    assert_eq!(own.replace("ca", &ca.certificate_pem()), Ok(true));
    assert_eq!(dropped.recheck(now), Err(CertificateFault::ForeignAuthority));
    assert_eq!(kept.recheck(now + 9 * DAY), Ok(()));
    assert_eq!(kept.recheck(now + 11 * DAY), Err(CertificateFault::Expired));
}

#[test]
fn tls_client_follows_its_files_and_keeps_the_last_usable_ones() {
    let (ca, file) = (authority(), tempfile::NamedTempFile::new().unwrap());
    let own = identity(&ca.certificate_pem(), &node(&ca)).unwrap();
    fs::write(&file, authority().certificate_pem()).unwrap();
    let (ann, key_file) = (user(&ca), tempfile::NamedTempFile::new().unwrap());
    fs::write(&key_file, ann.key_pem).unwrap();
    let (chain, key) = (Pem::bytes(ann.certificate_pem), Pem::file(&key_file));
    let tls = ClientTls::load(&Pem::file(&file), Some((&chain, &key))).unwrap();
    drop(key_file);
    let connects = || handshake(tls.config(), HOST, own.client_port()).is_ok();
    assert!(!connects());
    for text in [&ca.certificate_pem(), ""] {
        fs::write(&file, text).unwrap();
        assert!(connects());
    }
    drop(file);
    assert!(connects());
}
